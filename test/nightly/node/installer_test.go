package node_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

const (
	apiServerManifest  = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	printKubeadmConfig = "kubectl --namespace kube-system get configmap kubeadm-config -o jsonpath='{.data.ClusterConfiguration}'\n"
	initStaticPod      = "bao-kms-manager init --address https://" + node.Address + ":8200 --ca ca.pem " +
		"--for static-pod --image localhost/bao-kms-provider:test --nodes node,other "
	nodeBundle = "workload-a/node.tar"
	// secretWord is the content of the Secret "canary".
	secretWord = "plaintext-canary-2f6c1d"
	kmsPrefix  = "k8s:enc:kms:v2:workload-a:"
)

// installerNode is a single-node cluster with OpenBao and the project's binaries.
type installerNode struct {
	*node.Node
	t *testing.T
}

// TestInstallerResumesAsRoot kills the installer at each step of an installation and a rollback.
func TestInstallerResumesAsRoot(t *testing.T) {
	nodetest.RequireRoot(t)
	t.Parallel()
	n := startInstallerNode(t, "")
	n.run(nodetest.AdminEnv + initStaticPod + "workload-a")
	original := n.readSettings()

	nodetest.AssertContains(t, n.install(0, nodeBundle+" --dry-run"), "restarts the API server", "Rewrite secrets (1)", "defragment")
	n.run("test ! -e /etc/openbao-kms; test ! -e /var/lib/baokms-install")
	n.assertSettings(original)

	nodetest.AssertContains(t, n.installWithKills(nodeBundle), "Stage 3", "--yes")
	n.assertStoredWith(kmsPrefix)
	nodetest.AssertContains(t, n.run(printKubeadmConfig), "encryption-provider-config", "/run/openbao-kms")
	nodetest.AssertContains(t, n.run("cat "+apiServerManifest), "--audit-log-path", "terminationGracePeriodSeconds: 1")
	n.installWithKills("--yes")
	nodetest.BackUpEtcd(t, n.Node)
	n.run("grep -q " + kmsPrefix + " backup.db; ! grep " + secretWord + " backup.db /var/lib/etcd/member/snap/db")

	n.run("echo '# a local edit' >> /etc/openbao-kms/config.yaml")
	n.assertCompleteAndUnchanged("- < "+nodeBundle, 3, "pass")
	n.run("grep 'a local edit' /etc/openbao-kms/config.yaml")
	n.testProviderUpdates()

	nodetest.AssertContains(t, n.install(4, "--rollback"), "--yes")
	n.installWithKills("--rollback --yes")
	n.assertSettings(original)
	n.run("while pgrep -f 'bao-kms-provide[r] serve'; do sleep 0.2; done; test -d /var/lib/openbao-kms/state")
	n.assertStoredWith("k8s\x00")
	n.assertCompleteAndUnchanged("--rollback --yes", 0, "")
}

// testProviderUpdates passes other bundles to an encrypted node.
func (n installerNode) testProviderUpdates() {
	n.t.Helper()
	const printState = "sha256sum /etc/openbao-kms/*; pgrep -f 'bao-kms-provide[r] serve'"
	before := n.run(printState)
	n.run(nodetest.AdminEnv + "mkdir other-identity; printf '%s\\n' 'key-lineage-id: other' 'auth-role: other' > other-identity/init.yaml\n" +
		initStaticPod + "workload-a --dir other-identity --use-existing-key")
	nodetest.AssertContains(n.t, n.install(4, "other-identity/node.tar"), "another identity")
	nodetest.AssertContains(n.t, n.install(4, n.editBundle("client.pem", "CERTIFICATE", "DAMAGED")), "auth.material")
	if after := n.run(printState); after != before {
		n.t.Errorf("rejected bundles changed the provider from\n%s\nto\n%s", before, after)
	}
	n.install(0, n.editBundle(bundle.ConfigFile, ":8081", ":8071"))
	n.run("curl -fsS -o /dev/null http://127.0.0.1:8071/metrics")
}

// enableAESCBC makes the API server encrypt with a key in a file, whose path differs in the pod.
const enableAESCBC = `
mkdir /etc/enc
cat > /etc/enc/enc.yaml <<END
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers: [{aescbc: {keys: [{name: old, secret: "$(head -c 32 /dev/urandom | base64)"}]}}]
END
sed -i -e 's|^    - kube-apiserver$|&\n    - --encryption-provider-config=/enc/enc.yaml|' \
	-e 's|^    volumeMounts:$|&\n    - mountPath: /enc\n      name: enc|' \
	-e 's|^  volumes:$|&\n  - hostPath:\n      path: /etc/enc\n    name: enc|' manifest.yaml
`

// TestInstallerFailuresAsRoot injects faults into a migration from aescbc, and then rolls it back.
func TestInstallerFailuresAsRoot(t *testing.T) {
	nodetest.RequireRoot(t)
	t.Parallel()
	const aescbcPrefix = "k8s:enc:aescbc:v1:old:"
	n := startInstallerNode(t, enableAESCBC)
	n.run(nodetest.AdminEnv + initStaticPod + "workload-a --migrate-from /etc/enc/enc.yaml")
	original, manifest := n.readSettings(), n.run("cat "+apiServerManifest)
	for _, fault := range installerFaults {
		t.Logf("fault: %s", fault.name)
		n.run(fault.inject)
		nodetest.AssertContains(t, n.install(fault.exitCode, fault.args), fault.message)
		n.run(fault.repair)
		n.assertSettings(original)
		n.assertStoredWith(aescbcPrefix)
	}

	// The API server cannot start with an unknown flag, and the installer dies while it is down.
	n.run("bao-kms-manager install " + n.editBundle(bundle.KubeadmFile, "automatic-reload", "unknown-flag") + ` &
		while pgrep -f '^kube-apiserver .*=/enc/enc.yaml' > /dev/null; do kill -0 $!; sleep 0.2; done
		kill -KILL $!; wait`)
	nodetest.AssertContains(t, n.install(5, "--timeout 2s"), "Restore the previous API server configuration")
	n.run("until curl -fks https://127.0.0.1:6443/readyz; do sleep 0.2; done")
	n.assertSettings(original)

	// Stage 1 needs no peer, but stage 2 does.
	n.run(addUnreachablePeer)
	nodetest.AssertContains(t, n.install(4, nodeBundle), "kubeadm patch", "Stage 1", "kubectl delete node other")
	n.assertStoredWith(aescbcPrefix)
	n.run("kubectl delete node other")

	// Stage 3 would make an object that cannot be rewritten unreadable.
	n.run(denySecretUpdates)
	nodetest.AssertContains(t, n.install(4, nodeBundle+" --yes"), "default/locked", "were not rewritten")
	n.assertStoredWith(kmsPrefix)
	n.run("grep -q aescbc /etc/kubernetes/openbao-kms/encryption-config.yaml; kubectl get secret locked")

	n.run("mv /etc/enc/enc.yaml .")
	nodetest.AssertContains(t, n.install(4, "--rollback --yes"), "/etc/enc/enc.yaml is missing")
	n.run("mv enc.yaml /etc/enc")
	n.install(0, "--rollback --yes")
	n.assertStoredWith(aescbcPrefix)
	if restored := n.run("cat " + apiServerManifest); restored != manifest {
		t.Errorf("manifest after the rollback:\n%s\nwant:\n%s", restored, manifest)
	}
}

// installerFaults must each stop the installer before it changes the API server.
var installerFaults = []struct {
	name, inject, repair, args, message string
	exitCode                            int
}{
	{name: "no bundle", exitCode: 4, message: "no bundle is installed"},
	{name: "another node's bundle", args: "workload-a/other.tar", exitCode: 4, message: "for node other"},
	{name: "truncated bundle", args: "<(head -c 5000 " + nodeBundle + ")", exitCode: 4, message: "not a valid bundle"},
	{
		name: "bundle without the current key", args: "workload-b/node.tar", exitCode: 4, message: "--migrate-from",
		inject: nodetest.AdminEnv + initStaticPod + "workload-b",
	},
	{
		name: "Kubespray", args: nodeBundle, exitCode: 4, message: "docs/install/ansible.md",
		inject: "touch /etc/kubernetes/{kubelet.env,kubeadm-config.yaml}",
		repair: "rm /etc/kubernetes/kubelet.env",
	},
	{
		name: "Cluster API", args: nodeBundle, exitCode: 4, message: "docs/install/cluster-api.md",
		inject: "kubectl annotate node node cluster.x-k8s.io/machine=m",
		repair: "kubectl annotate node node cluster.x-k8s.io/machine-",
	},
	{
		name: "API server without root", args: nodeBundle + " --dry-run", exitCode: 4, message: "server.socketGroup",
		// The kubelet must not see the edit.
		inject: `pkill -STOP -x kubelet; cp ` + apiServerManifest + ` root.yaml
			sed -i 's/^  securityContext:$/&\n    runAsUser: 999/' ` + apiServerManifest,
		repair: "cp root.yaml " + apiServerManifest + "; pkill -CONT -x kubelet",
	},
	{
		name: "unfinished run on a peer", args: nodeBundle, exitCode: 4, message: "interrupted on other",
		inject: `kubectl --namespace kube-system create -f - <<< '{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
			"metadata": {"name": "baokms-install"}, "spec": {"holderIdentity": "other"}}'`,
		repair: "kubectl --namespace kube-system delete lease baokms-install",
	},
	{
		name: "no space for containers", args: nodeBundle, exitCode: 4, message: "free disk space",
		inject: "mkdir -p /var/lib/containers; mount -t tmpfs -o size=4k tmpfs /var/lib/containers",
		repair: "umount /var/lib/containers",
	},
	{
		name: "unreachable OpenBao", args: nodeBundle, exitCode: 4, message: "openbao.reachable",
		inject: "pkill -STOP -x bao",
		repair: "pkill -CONT -x bao\n" + nodetest.AdminEnv + "until bao token lookup > /dev/null; do sleep 0.2; done",
	},
	{
		name: "full disk", args: nodeBundle, exitCode: 5, message: "no space left on device",
		// The second page is for the cluster's marker file, which is written first.
		inject: "mount -t tmpfs -o size=8k tmpfs /etc/kubernetes/openbao-kms; echo > /etc/kubernetes/openbao-kms/filler",
		repair: "test $(ls -A -I 'cluster-*' /etc/kubernetes/openbao-kms) = filler; umount /etc/kubernetes/openbao-kms",
	},
}

const addUnreachablePeer = `ip route add unreachable 192.0.2.9; kubectl create -f - <<< '{"apiVersion": "v1", "kind": "Node",
	"metadata": {"name": "other", "labels": {"node-role.kubernetes.io/control-plane": ""}},
	"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.9"}]}}'`

const denySecretUpdates = `
kubectl create secret generic locked
kubectl create -f - <<'END'
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: locked}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [secrets], resourceNames: [locked]}]
  validations: [{expression: "false"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: locked}
spec: {policyName: locked, validationActions: [Deny]}
END`

// startInstallerNode runs editManifest on manifest.yaml, a copy of the API server's manifest. It also
// shortens the API server's shutdown, with an edit that the installer must preserve.
func startInstallerNode(t *testing.T, editManifest string) installerNode {
	t.Helper()
	n := installerNode{node.Start(t), t}
	nodetest.CopyInstallFiles(t, n.Node, t.TempDir())
	n.Import(t, node.Image{Names: []string{"localhost/bao-kms-provider:test"},
		Binaries: []string{n.BinDir + "/bao-kms-provider"}, Entrypoint: []string{"bao-kms-provider"}})
	nodetest.RunTestdataScript(t, n.Node, "openbao")
	n.run(`install bao-kms-provider bao-kms-manager /usr/local/bin
		sed 's/^  volumes:$/  terminationGracePeriodSeconds: 1\n&/; s/^    - kube-apiserver$/&\n    - --v=0/' ` + apiServerManifest + " > manifest.yaml\n" +
		editManifest + `
		old=$(pgrep -x kube-apiserver)
		mv manifest.yaml ` + apiServerManifest + `
		while curl -fks https://127.0.0.1:6443/readyz && kill -0 $old; do sleep 0.2; done > /dev/null
		kill -KILL $old || true
		until pgrep -f '^kube-apiserver .*--v=0' && curl -fks https://127.0.0.1:6443/readyz; do sleep 0.2; done
		kubectl create secret generic canary --from-literal=word=` + secretWord)
	return n
}

func (n installerNode) run(script string) string {
	n.t.Helper()
	return n.Run(n.t, "cd "+node.InstallDir+"; PATH=/usr/local/bin:$PATH\n"+script)
}

// install requires an exit code and returns the combined output.
func (n installerNode) install(exitCode int, args string) string {
	n.t.Helper()
	output := n.run(fmt.Sprintf("code=0; bao-kms-manager install %s 2>&1 || code=$?; test $code = %d", args, exitCode))
	n.t.Logf("install %s:\n%s", args, output)
	return output
}

// installWithKills sends SIGKILL whenever the installer announces a step for the first time, and
// repeats the command. It returns the output of the run that finishes.
func (n installerNode) installWithKills(args string) string {
	n.t.Helper()
	n.run("rm -f steps progress; touch steps; mkfifo progress")
	for {
		output := n.run(`seen=$(< steps)
			bao-kms-manager install ` + args + ` 2> progress &
			while read -r line; do
				echo "$line"
				if [[ $line == bao-kms-manager:* ]]; then cat; exit 1; fi
				if [[ $seen != *"$line"* ]]; then
					kill -KILL $! || true
					wait
					echo "$line" >> steps
					echo killed
					exit
				fi
			done < progress
			wait $!`)
		n.t.Logf("install %s:\n%s", args, output)
		if !strings.HasSuffix(output, "killed\n") {
			return output
		}
	}
}

// editBundle returns the path of a valid bundle in which one file is modified.
func (n installerNode) editBundle(name, from, to string) string {
	n.t.Helper()
	b, err := bundle.ReadFile(n.Path(node.InstallDir + "/" + nodeBundle))
	if err != nil {
		n.t.Fatal(err)
	}
	file := b.File(name)
	nodetest.AssertContains(n.t, string(file.Content), from)
	file.Content = []byte(strings.ReplaceAll(string(file.Content), from, to))
	archive, err := b.Marshal()
	if err == nil {
		err = os.WriteFile(n.Path(node.InstallDir+"/edited.tar"), archive, 0o600)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return "edited.tar"
}

func (n installerNode) readSettings() string {
	n.t.Helper()
	return n.run(printKubeadmConfig + "cat " + apiServerManifest)
}

func (n installerNode) assertSettings(want string) {
	n.t.Helper()
	if got := n.readSettings(); got != want {
		n.t.Errorf("API server settings:\n%s\nwant:\n%s", got, want)
	}
}

// assertStoredWith checks the canary's format in etcd, and that the API server can read and write it.
func (n installerNode) assertStoredWith(prefix string) {
	n.t.Helper()
	if stored := nodetest.ReadSecretFromEtcd(n.t, n.Node, "canary"); !strings.HasPrefix(stored, prefix) {
		n.t.Errorf("the Secret is stored as %.60q, want prefix %q", stored, prefix)
	}
	nodetest.AssertContains(n.t, n.run("kubectl annotate --overwrite secret canary at=$EPOCHREALTIME -o jsonpath='{.data.word}' | base64 -d"), secretWord)
}

func (n installerNode) assertCompleteAndUnchanged(args string, stage int, verdict string) {
	n.t.Helper()
	var result struct {
		Stage             int
		Changed, Complete bool
		Verdict           string
	}
	output := n.run("bao-kms-manager install -o json " + args)
	err := json.Unmarshal([]byte(output), &result)
	if err != nil || result.Stage != stage || result.Changed || !result.Complete || result.Verdict != verdict {
		n.t.Errorf("install %s: %v\n%s", args, err, output)
	}
}
