package node_test

import (
	"crypto/sha256"
	_ "embed"
	"encoding/xml"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/node/nodetest"
	"github.com/baokms/baokms/test/framework/testenv"
)

//go:embed testdata/initialize.py
var initializeScript []byte

// TestOpenBaoNetworkPolicyAsRoot operates two three-voter clusters in turn while kube-router enforces
// their NetworkPolicies. Both restrict their clients and store their backups in a bucket. The first
// has a static seal, and the second a seal plugin.
func TestOpenBaoNetworkPolicyAsRoot(t *testing.T) {
	t.Parallel()
	testenv.SeaweedFSBinary(t)
	for _, name := range []string{"kube-router", "seal-plugin"} {
		if _, err := os.Stat(filepath.Join(testenv.Binaries(t).Root, "bin", "servers", name)); err != nil {
			prereq.Missing(t, "%s is not installed; run `make servers-nightly`", name)
		}
	}
	f := nodetest.StartOpenBao(t)
	f.EnforceNetworkPolicies(t)
	nodetest.StartBucket(t, f.StartMachine(t))
	f.Run(nodetest.BucketCredentials + doctest.Code(t, f.Guide, "s3-credentials"))
	n := &policyNode{OpenBao: f}
	// The guide's spec.networkPolicy.clients admits the namespace gateway-system.
	f.Run("kubectl create namespace gateway-system; kubectl create namespace other")
	n.client, n.outsider = n.startPod("gateway-system", "client"), n.startPod("other", "outsider")

	f.RunStep("static seal", func() {
		f.RunStep("starts", func() { n.createCluster("static", "spec: {}") })
		f.RunStep("admits only the listed clients", n.testClients)
		f.RunStep("saves a snapshot", n.testSnapshot)
		f.RunStep("runs a drill", n.testDrill)
		f.RunStep("keeps drills away from the cluster", n.testDrillEgress)
		f.RunStep("replaces a voter during an attack", func() { n.testReplacement("bao-1") })
		f.RunStep("protects a voter that has no rules yet", func() { n.testReplacementWithLateRules("bao-2") })
		f.RunGuide("delete-volumes", "delete-cluster")
		f.WaitFor("the cluster's objects to be deleted", func() bool {
			return f.Run("kubectl get pods,pvc,services --selector kms.baokms.io/openbao=bao -o name") == ""
		})
	})
	f.RunStep("seal plugin", func() {
		f.RunStep("starts", func() {
			n.createCluster("plugin", n.installSealPlugin())
			if count := f.Run("pgrep --count --full '^/openbao/plugins/seal-plugin'"); count != "3\n" {
				f.T.Errorf("plugin processes = %s, want one for each voter", count)
			}
		})
		f.RunStep("saves a snapshot", n.testSnapshot)
		f.RunStep("runs a drill", n.testDrill)
		f.RunStep("replaces a voter during an attack", func() { n.testReplacement("bao-1") })
	})
}

// policyNode is a node that enforces NetworkPolicies.
type policyNode struct {
	*nodetest.OpenBao
	// client is in a namespace that the cluster admits, and outsider is not.
	client, outsider podNetwork
	// prefix is the location of the current cluster's backups in the bucket.
	prefix string
	// clusterID is the ID that the current cluster's servers reported at the start.
	clusterID string
}

// podNetwork is a command prefix that runs a program of the node in a pod's network namespace.
type podNetwork string

// startPod starts an idle pod that satisfies the restricted Pod Security Standard.
func (n *policyNode) startPod(namespace, name string) podNetwork {
	n.T.Helper()
	pid := n.Run(`kubectl() { command kubectl --namespace ` + namespace + ` "$@"; }
kubectl wait --for=create --timeout=2m serviceaccount/default >&2
kubectl create -f - >&2 <<'END'
apiVersion: v1
kind: Pod
metadata: {name: ` + name + `}
spec:
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
  - name: idle
    image: localhost/pause:1
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
END
kubectl wait --for=condition=Ready --timeout=4m pod/` + name + ` >&2
id=$(kubectl get pod ` + name + ` -o jsonpath='{.status.containerStatuses[0].containerID}')
ctr --namespace k8s.io tasks ls | grep "${id##*//}" | awk '{print $2}'`)
	return podNetwork("nsenter --net --target " + strings.TrimSpace(pid) + " ")
}

// canConnect reports whether a pod receives an HTTP response from url.
func (n *policyNode) canConnect(from podNetwork, url string) bool {
	n.T.Helper()
	code := n.Run(string(from) + "curl --silent --insecure --noproxy '*' --connect-timeout 3 --output /dev/null " + url + " || echo -n $?")
	const refused, timedOut = "7", "28"
	if code != "" && code != refused && code != timedOut {
		n.T.Fatalf("curl %s exited with status %s", url, code)
	}
	return code == ""
}

func (n *policyNode) getServiceURL() string {
	n.T.Helper()
	return "https://" + n.Run("kubectl get service bao -o jsonpath='{.spec.clusterIP}'") + ":8200"
}

// getPodAddress returns an empty string if the pod does not exist or has no address yet.
func (n *policyNode) getPodAddress(pod string) string {
	n.T.Helper()
	return n.Run("kubectl get pod " + pod + " --ignore-not-found -o jsonpath='{.status.podIP}'")
}

func (n *policyNode) getPodURL(pod string) string {
	n.T.Helper()
	return "https://" + n.getPodAddress(pod) + ":8200"
}

// runAsClient runs a script in which bao connects from the admitted pod to url.
func (n *policyNode) runAsClient(url, script string) string {
	n.T.Helper()
	return n.Run("export BAO_ADDR=" + url + " BAO_TLS_SERVER_NAME=openbao.example.net\n" +
		"bao() { " + string(n.client) + `bao "$@"; }` + "\n" + script)
}

// installSealPlugin copies the plugin to a volume, and returns the spec fields that use it. OpenBao has
// no built-in seal with the plugin's name.
func (n *policyNode) installSealPlugin() string {
	n.T.Helper()
	binary, err := os.ReadFile(n.ServerPath("seal-plugin"))
	must.Succeed(n.T, err)
	must.Succeed(n.T, os.MkdirAll(n.Path("/var/lib/plugins"), 0o755))
	must.Succeed(n.T, os.WriteFile(n.Path("/var/lib/plugins/seal-plugin"), binary, 0o755))
	n.Apply(`apiVersion: v1
kind: PersistentVolume
metadata: {name: plugins}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadOnlyMany], hostPath: {path: /var/lib/plugins}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: plugins}
spec: {storageClassName: "", volumeName: plugins, accessModes: [ReadOnlyMany], resources: {requests: {storage: 1Gi}}}
`)
	n.Run("kubectl create secret generic plugin-seal --from-literal=key=$(openssl rand -hex 32)")
	return fmt.Sprintf(`spec:
  seal:
    static: null
    secretName: plugin-seal
    hcl: |
      plugin "kms" "example" {
        command   = "seal-plugin"
        version   = "v0.1.0"
        sha256sum = "%x"
      }
      seal "example" {
        current_key_id = "plugin-key"
        current_key    = "file:///openbao/seal/key"
      }
  pods:
    volumes:
    - {name: plugins, persistentVolumeClaim: {claimName: plugins, readOnly: true}}
    volumeMounts:
    - {name: plugins, mountPath: /openbao/plugins}
`, sha256.Sum256(binary))
}

// createCluster creates the guide's cluster with restricted clients, backups under prefix and the given
// manifest fragment. It then encrypts the sample.
func (n *policyNode) createCluster(prefix, fragment string) {
	n.prefix = prefix
	backups := fmt.Sprintf("spec: {snapshots: {s3: {endpoint: %q, region: us-east-1, bucket: backups, prefix: %s, credentialsSecretName: bao-s3}}}",
		nodetest.BucketEndpoint, prefix)
	manifest := n.Spec
	for _, patch := range []string{doctest.Code(n.T, n.Guide, "expose-clients"), backups, fragment} {
		manifest = n.Run("kubectl patch --local -f - --type merge -o yaml --patch '" + patch + "' <<'END'\n" + manifest + "END\n")
	}
	n.Apply(manifest)
	n.WaitReady()
	n.LogIn()
	service := n.getServiceURL()
	n.WaitFor("the client to be admitted", func() bool { return n.canConnect(n.client, service) })
	n.runAsClient(service, encryptSample)
	n.clusterID = n.readClusterID(service)
}

func (n *policyNode) readClusterID(url string) string {
	n.T.Helper()
	return n.runAsClient(url, "bao read -field=cluster_id sys/seal-status")
}

func (n *policyNode) testClients() {
	if !n.canConnect(n.outsider, nodetest.BucketEndpoint) {
		n.T.Fatal("the outsider has no working network")
	}
	for _, url := range []string{n.getServiceURL(), n.getPodURL("bao-0"), n.getPodURL("bao-1"), n.getPodURL("bao-2")} {
		n.expectOnlyClientDecrypts(url)
	}
}

func (n *policyNode) expectOnlyClientDecrypts(url string) {
	n.T.Helper()
	n.WaitFor("the client to be admitted to "+url, func() bool { return n.canConnect(n.client, url) })
	n.runAsClient(url, decryptSample)
	if n.canConnect(n.outsider, url) {
		n.T.Errorf("the outsider can connect to %s", url)
	}
}

// testDrillEgress gives a pod the labels of a snapshot Job, and then those of a drill.
func (n *policyNode) testDrillEgress() {
	pod, service := n.startPod("baokms-openbao", "job"), n.getServiceURL()
	n.Run("kubectl label pod job kms.baokms.io/openbao-client=bao")
	n.WaitFor("a Job to be admitted", func() bool { return n.canConnect(pod, service) })
	n.Run("kubectl label pod job kms.baokms.io/openbao-drill=bao")
	n.WaitFor("a drill to be refused", func() bool { return !n.canConnect(pod, service) })
	if !n.canConnect(pod, nodetest.BucketEndpoint) {
		n.T.Error("a drill cannot connect to the bucket")
	}
	n.Run("kubectl delete pod job --now --wait=false")
}

// requestBucket is a script that defines `bucket PATH`, which prints the response to an S3 GET request.
const requestBucket = nodetest.BucketCredentials + `bucket() {
	curl --silent --show-error --fail --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 --user $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY \
		--header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "` + nodetest.BucketEndpoint + `/backups$1"
}
`

// listSnapshots returns the current cluster's snapshots in the bucket, oldest first and without the prefix.
func (n *policyNode) listSnapshots() []string {
	n.T.Helper()
	var listing struct {
		Keys []string `xml:"Contents>Key"`
	}
	must.Succeed(n.T, xml.Unmarshal([]byte(n.Run(requestBucket+"bucket '?prefix="+n.prefix+"'")), &listing))
	var names []string
	for _, key := range listing.Keys {
		if strings.HasSuffix(key, ".snap") {
			names = append(names, strings.TrimPrefix(key, n.prefix+"/"))
		}
	}
	return names
}

// testSnapshot creates a key and looks for its storage path, which a snapshot does not encrypt.
func (n *policyNode) testSnapshot() {
	n.runAsClient(n.getServiceURL(), "bao secrets enable -path=transit-kms transit; bao write -f transit-kms/keys/workload-a")
	n.WaitFor("a snapshot with the key in the bucket", func() bool {
		return slices.ContainsFunc(n.listSnapshots(), func(name string) bool {
			return n.Run(requestBucket+"bucket /"+n.prefix+"/"+name+" > bucket.snap\n"+
				"tar -xzf bucket.snap state.bin; grep -l /policy/workload-a state.bin || true") != ""
		})
	})
	n.WaitReady()
}

func (n *policyNode) testDrill() {
	n.RunGuide("enable-restore-drills")
	verified := n.GetCluster().Status.RestoreDrills.LastVerified
	if snapshots := n.listSnapshots(); !slices.Contains(snapshots, verified.Snapshot) {
		n.T.Errorf("the drill verified %s, but the bucket contains %v", verified.Snapshot, snapshots)
	}
	// The temporary server unseals after its initialization, and again after the restart with the backup.
	if log := n.RunAdaptedGuide("read-drill-log", "--tail=100", "--tail=-1"); strings.Count(log, "unsealed with stored key") < 2 {
		n.T.Errorf("the drill's server did not unseal the backup:\n%s", log)
	}
	n.WaitReady()
}

// testReplacement lets the outsider race against the installation of the new pod's rules.
func (n *policyNode) testReplacement(pod string) {
	attack := n.startAttack()
	n.expectVoterToJoin(pod, n.replaceVoter(pod, attack), attack)
}

// testReplacementWithLateRules does not depend on a race. While kube-router is suspended, the new pod
// accepts connections from everyone, and the other voters refuse its requests to join.
func (n *policyNode) testReplacementWithLateRules(pod string) {
	attack := n.startAttack()
	n.Run("pkill -STOP --exact kube-router")
	address := n.replaceVoter(pod, attack)
	const responses = 200
	n.WaitFor("the new pod to answer the outsider", func() bool { return attack.countResponses(address) >= responses })
	n.Run("pkill -CONT --exact kube-router")
	n.expectVoterToJoin(pod, address, attack)
}

// replaceVoter returns the address of the new pod.
func (n *policyNode) replaceVoter(pod string, attack initAttack) (address string) {
	n.T.Helper()
	previous := n.getPodAddress(pod)
	n.RunAdaptedGuide("replace-node", "bao-1", pod)
	n.WaitFor("a new pod", func() bool {
		address = n.getPodAddress(pod)
		return address != "" && address != previous
	})
	if len(attack.readOutcomes(address)) == 0 {
		n.T.Fatalf("the outsider did not attack the new pod's address %s", address)
	}
	return address
}

// expectVoterToJoin stops the attack when the new pod is a voter with the cluster's data.
func (n *policyNode) expectVoterToJoin(pod, address string, attack initAttack) {
	n.T.Helper()
	service := n.getServiceURL()
	n.WaitFor(pod+" to become a voter", func() bool {
		attack.readOutcomes(address)
		return n.runAsClient(service, `bao operator raft list-peers | awk '$1 == "`+pod+`" {print $4}' || true`) == "true\n"
	})
	n.WaitReady()
	n.expectOnlyClientDecrypts(n.getPodURL(pod))
	if id := n.readClusterID(n.getPodURL(pod)); id != n.clusterID {
		n.T.Errorf("%s belongs to cluster %s, want %s", pod, id, n.clusterID)
	}
	attack.stop()
	outcomes := attack.readOutcomes(address)
	n.T.Logf("outcomes of the outsider's requests to %s: %v", pod, outcomes)
	if outcomes["ConnectionRefusedError"] == 0 {
		n.T.Errorf("the outsider's requests never reached %s or its firewall", pod)
	}
}

// initAttack is a running testdata/initialize.py in the outsider's network.
type initAttack struct {
	node *policyNode
	pid  string
}

// startAttack targets the addresses of the next pods, which the host-local IPAM plugin assigns in order.
func (n *policyNode) startAttack() initAttack {
	n.T.Helper()
	address, err := netip.ParseAddr(n.Run("cat /run/cni-ipam/pods/last_reserved_ip.0"))
	must.Succeed(n.T, err)
	targets := make([]string, 4) // Jobs may start before the voter.
	for i := range targets {
		address = address.Next()
		targets[i] = address.String()
	}
	must.Succeed(n.T, os.WriteFile(n.Path("/tmp/initialize.py"), initializeScript, 0o644))
	pid := n.Run(": > /var/log/initialize.log\n" +
		string(n.outsider) + "python3 /tmp/initialize.py " + strings.Join(targets, " ") + ` &>> /var/log/initialize.log &
until [ -s /var/log/initialize.log ]; do sleep 0.1; done
echo -n $!`)
	return initAttack{node: n, pid: pid}
}

// stop fails the test if the script has already exited.
func (a initAttack) stop() {
	a.node.T.Helper()
	a.node.Run("kill " + a.pid)
}

// readOutcomes counts the attempts on an address by HTTP status or error name. It fails the test if one
// of them succeeded.
func (a initAttack) readOutcomes(address string) map[string]int {
	t := a.node.T
	t.Helper()
	log, err := os.ReadFile(a.node.Path("/var/log/initialize.log"))
	must.Succeed(t, err)
	outcomes := map[string]int{}
	for line := range strings.Lines(string(log)) {
		if outcome, ok := strings.CutPrefix(strings.TrimSpace(line), address+" "); ok {
			outcomes[outcome]++
		}
	}
	if outcomes["200"] > 0 {
		t.Fatalf("the outsider initialized %s and received a root token; outcomes: %v", address, outcomes)
	}
	return outcomes
}

// countResponses returns the number of attempts on an address that received an HTTP status.
func (a initAttack) countResponses(address string) (count int) {
	a.node.T.Helper()
	for outcome, attempts := range a.readOutcomes(address) {
		if _, err := strconv.Atoi(outcome); err == nil {
			count += attempts
		}
	}
	return count
}
