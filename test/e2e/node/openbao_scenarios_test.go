package node_test

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// externalCA signs the certificates that are not managed by the controller.
var externalCA = sync.OnceValues(func() (map[string][]byte, error) {
	data, _, err := certs.EnsureCA(nil, certs.RotationRequest{}, time.Now())
	return data, err
})

// prepareTokenCluster creates the Secrets of the "token" cluster and returns its manifest. The
// cluster uses Operator initialization, an external certificate and request logging.
func prepareTokenCluster(f *nodetest.OpenBao) string {
	f.T.Helper()
	issueExternalCertificate(f)
	f.Run("kubectl create secret generic token-seal --from-literal=KEY=$(openssl rand -base64 32)")
	return `apiVersion: kms.baokms.io/v1alpha1
kind: OpenBaoCluster
metadata: {name: token, namespace: baokms-openbao}
spec:
  version: 2.7.2
  image: localhost/openbao:test
  replicas: 1
  storage: {size: 10Gi}
  tls: {mode: Secret, secretName: token-cert}
  init: {mode: Operator}
  logging: {requestLevel: info}
  seal:
    secretName: token-seal
    hcl: |
      seal "static" {
        current_key_id = "1"
        current_key    = "env://KEY"
      }
`
}

// issueExternalCertificate stores a new certificate from externalCA in the "token" cluster's TLS
// Secret.
func issueExternalCertificate(f *nodetest.OpenBao) {
	f.T.Helper()
	ca, err := externalCA()
	if err != nil {
		f.T.Fatal(err)
	}
	content, err := certs.EnsureServing(nil, ca, []string{"token.baokms-openbao.svc"}, time.Now())
	if err != nil {
		f.T.Fatal(err)
	}
	doc, err := json.Marshal(map[string]any{"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
		"metadata": map[string]any{"name": "token-cert", "namespace": "baokms-openbao"}, "data": content})
	if err != nil {
		f.T.Fatal(err)
	}
	f.Apply(string(doc) + "\n")
}

// rootTokenEnv is a script prefix that points the bao CLI at the "token" cluster with its root
// token.
const rootTokenEnv = `export BAO_ADDR=https://$(kubectl get service token -o jsonpath='{.spec.clusterIP}'):8200
export BAO_TLS_SERVER_NAME=token.baokms-openbao.svc BAO_CACERT=token.pem
export BAO_TOKEN=$(kubectl get secret token-root-token -o jsonpath='{.data.token}' | base64 -d)
kubectl get secret token-cert -o jsonpath='{.data.ca\.crt}' | base64 -d > token.pem
`

var kubectlCommandPattern = regexp.MustCompile("`(kubectl [^`]+)`")

// retryInitialization waits until the Initialized condition has the given reason, runs fixScript
// followed by the command in the condition's message, and waits until the cluster is ready.
func retryInitialization(f *nodetest.OpenBao, cluster, reason, fixScript string) (message string) {
	f.T.Helper()
	f.WaitFor(reason, func() bool {
		message = f.GetCondition(cluster, "Initialized")
		return strings.HasPrefix(message, reason+": ")
	})
	match := kubectlCommandPattern.FindStringSubmatch(message)
	if match == nil {
		f.T.Fatalf("the condition contains no kubectl command: %s", message)
	}
	f.Run(fixScript + match[1])
	f.Run("kubectl wait --for=condition=Ready --timeout=4m openbaocluster/" + cluster)
	return message
}

// loggedRequests returns the requests that pod token-0 has served, such as "GET /v1/sys/init".
func loggedRequests(f *nodetest.OpenBao) (all []string) {
	f.T.Helper()
	uid := f.Run("kubectl get pod token-0 -o jsonpath='{.metadata.uid}'")
	log, err := os.ReadFile(filepath.Join(f.LogDir, "pods", "baokms-openbao_token-0_"+uid, "openbao", "0.log"))
	if err != nil {
		f.T.Fatal(err)
	}
	for _, r := range nodetest.RequestLogPattern.FindAllStringSubmatch(string(log), -1) {
		all = append(all, r[2]+" "+r[1])
	}
	return all
}

// countInitRequests counts the requests to sys/init on token-0. An empty method matches all
// methods.
func countInitRequests(f *nodetest.OpenBao, method string) (n int) {
	f.T.Helper()
	for _, r := range loggedRequests(f) {
		if strings.HasPrefix(r, method) && strings.HasSuffix(r, " /v1/sys/init") {
			n++
		}
	}
	return n
}

// testOperatorInit tests the "token" cluster, whose controller was killed while waiting for the
// response with the root token.
func testOperatorInit(f *nodetest.OpenBao) {
	// Behavior 21.
	f.RunStep("recovers from a lost root token", func() { retryInitialization(f, "token", "RootTokenLost", "") })
	initRequests := countInitRequests(f, "")
	// Start the renewal early, because the Secret takes a minute to reach the pod.
	waitForRenewal := startRenewal(f, "token", func() { issueExternalCertificate(f) })
	// Behavior 20.
	f.RunStep("initializes with a single request", func() {
		if n := initRequests - countInitRequests(f, "GET"); n != 1 {
			f.T.Errorf("got %d initialization requests, want 1", n)
		}
	})
	// Behavior 21.
	f.RunStep("stores the root token only in its Secret", func() {
		f.Run(rootTokenEnv + "bao token lookup")
		token := f.Run(rootTokenEnv + "echo -n $BAO_TOKEN")
		if objects := f.Run("kubectl get events,bao,configmaps,pods -o yaml"); strings.Contains(objects, token) {
			f.T.Error("the root token appears in an Event, OpenBaoCluster, ConfigMap or Pod")
		}
		logs := 0
		_ = filepath.WalkDir(f.LogDir, func(path string, _ fs.DirEntry, _ error) error {
			if log, err := os.ReadFile(path); err == nil { // fails for directories and deleted pods
				logs++
				if strings.Contains(string(log), token) {
					f.T.Errorf("the root token appears in %s", path)
				}
			}
			return nil
		})
		if logs < 10 {
			f.T.Errorf("searched %d log files, want at least 10", logs)
		}
	})
	// Behaviors 6 and 23.
	f.RunStep("applies autopilot settings after access is restored", func() {
		f.Run(rootTokenEnv + "bao auth disable baokms-controller")
		f.Run(`kubectl patch bao token --type merge -p '{"spec":{"autopilot":{"maxTrailingLogs":2345}}}'`)
		f.WaitFor("ControllerUnauthorized", func() bool { return strings.HasPrefix(f.GetCondition("token", "Degraded"), "ControllerUnauthorized: ") })
		got := f.Run(rootTokenEnv + `bao read -field=max_trailing_logs sys/storage/raft/autopilot/configuration
kubectl get bao token -o jsonpath=' {.status.initialized}'`)
		if want := "1000 true"; got != want {
			f.T.Errorf("max_trailing_logs and status.initialized while unauthorized = %q, want %q", got, want)
		}
		f.Run(rootTokenEnv + strings.ReplaceAll(doctest.Code(f.T, f.Guide, "restore-controller-auth"), "bao-config", "token-config"))
		f.WaitFor("max_trailing_logs to be updated", func() bool {
			return f.Run(rootTokenEnv+"bao read -field=max_trailing_logs sys/storage/raft/autopilot/configuration") == "2345"
		})
		f.Run("kubectl wait --for=condition=Ready --timeout=4m bao/token")
	})
	// Behavior 14.
	f.RunStep("serves a renewed external certificate", waitForRenewal)
	// Behavior 5.
	f.RunStep("stops polling the initialization status", func() {
		if n := countInitRequests(f, ""); n != initRequests {
			f.T.Errorf("got %d sys/init requests after initialization, want 0", n-initRequests)
		}
	})
}

// startRenewal calls renew and returns a function that waits until the new certificate is served
// and checks that the pod did not restart.
func startRenewal(f *nodetest.OpenBao, cluster string, renew func()) (wait func()) {
	f.T.Helper()
	fingerprint := func() string {
		return f.Run(`address=$(kubectl get service ` + cluster + ` -o jsonpath='{.spec.clusterIP}')
openssl s_client -connect $address:8200 </dev/null 2>/dev/null | openssl x509 -noout -fingerprint`)
	}
	pod := func() string {
		return f.Run("kubectl get pod " + cluster + "-0 -o jsonpath='{.metadata.uid} {.status.containerStatuses[*].restartCount}'")
	}
	oldFingerprint, before := fingerprint(), pod()
	renew()
	return func() {
		f.WaitFor("the new certificate to be served", func() bool { return fingerprint() != oldFingerprint })
		if current := pod(); current != before {
			f.T.Errorf("pod UID and restart counts = %s, want %s", current, before)
		}
	}
}

// testFailedSelfInit tests the "second" cluster, which starts with an invalid initialization
// request. It runs OpenBao 2.6, which does not reload certificates automatically.
func testFailedSelfInit(f *nodetest.OpenBao) {
	binary := filepath.Join(f.T.TempDir(), "bao")
	if err := os.Symlink(f.ServerPath("bao-2.6"), binary); err != nil {
		f.T.Fatal(err)
	}
	f.Import(f.T, node.Image{Names: []string{"localhost/openbao:2.6"}, User: "100:1000", Binaries: []string{binary}, Entrypoint: []string{"bao"}})
	f.Apply(`apiVersion: kms.baokms.io/v1alpha1
kind: OpenBaoCluster
metadata: {name: second, namespace: baokms-openbao}
spec:
  version: 2.6.2
  image: localhost/openbao:2.6
  replicas: 1
  storage: {size: 10Gi}
  seal: {static: {secretName: bao-seal, key: "2026"}}
  init:
    adminCASecretName: bao-admins
    requests: [{name: misspelled, path: sys/oauth/x, data: {type: canary}}]
`)
	// Behavior 18.
	f.RunStep("reports the failed initialization request", func() {
		message := retryInitialization(f, "second", "InitializationFailed",
			`kubectl patch bao second --type merge -p '{"spec":{"init":{"requests":null}}}'; `)
		if !strings.Contains(message, "misspelled") || strings.Contains(message, "canary") {
			f.T.Errorf("condition = %q, want the request's name but not its data", message)
		}
	})
	// Behaviors 16 and 17.
	f.RunStep("serves a renewed certificate", func() {
		startRenewal(f, "second", func() { f.Run("kubectl annotate secret second-ca kms.baokms.io/replace-ca=0s") })()
	})
	// Behavior 24.
	f.RunStep("adds and removes a read replica", func() {
		for _, n := range []string{"1", "0"} {
			f.Run(`kubectl patch bao second --type merge -p '{"spec":{"readReplicas":{"replicas":` + n + `}}}'`)
			f.WaitFor(n+" read replicas", func() bool {
				const fields = `{.status.readReplicas} {.status.voters.joined} {.status.conditions[?(@.type=="Ready")].status}`
				return f.Run("kubectl get bao second -o jsonpath='"+fields+"'") == strings.TrimPrefix(n, "0")+" 1 True"
			})
		}
		f.Run("kubectl wait --for=delete --timeout=2m pvc/data-second-read-0")
	})
	// Behavior 4.
	f.RunStep("restarts a pod to finish a file system resize", func() {
		f.Run(`kubectl patch bao second --type merge -p '{"spec":{"storage":{"size":"20Gi"}}}'
kubectl wait --for=jsonpath='{.spec.resources.requests.storage}'=20Gi --timeout=1m pvc/data-second-0`)
		pod := f.Run("kubectl get pod second-0 -o jsonpath='{.metadata.uid}'")
		// Simulate a storage driver that expanded the volume over five minutes ago. The real kubelet
		// completes the resize.
		expandedAt := time.Now().Add(-5*time.Minute - time.Second).UTC().Format(time.RFC3339)
		f.Run(fmt.Sprintf(`volume=$(kubectl get pvc data-second-0 -o jsonpath='{.spec.volumeName}')
kubectl patch pv $volume --type merge -p '{"spec":{"capacity":{"storage":"20Gi"}}}'
kubectl patch pvc data-second-0 --subresource=status --type merge -p '{"status":{
	"allocatedResources":{"storage":"20Gi"},"allocatedResourceStatuses":{"storage":"NodeResizePending"},
	"conditions":[{"type":"FileSystemResizePending","status":"True","lastTransitionTime":"%s"}]}}'`, expandedAt))
		f.Run(`kubectl wait --for=jsonpath='{.status.capacity.storage}'=20Gi --timeout=4m pvc/data-second-0
kubectl wait --for=condition=Ready --timeout=4m bao/second`)
		current := f.Run("kubectl get pod second-0 -o jsonpath='{.metadata.uid}'")
		restarts := f.Run("kubectl get events --field-selector involvedObject.name=second,reason=Restart -o name")
		if current == pod || strings.Count(restarts, "\n") != 1 {
			f.T.Errorf("pod UID before = %s, after = %s, Restart Events = %q; want a new pod and one Event", pod, current, restarts)
		}
	})
}

// testSteadyState checks that the controller neither writes nor polls during an idle minute. The read
// limit allows two resyncs and a policy verification per cluster; polling one cluster would exceed it.
func testSteadyState(f *nodetest.OpenBao) {
	f.Run("kubectl wait --for=condition=Ready --timeout=4m bao --all")
	f.WaitFor("the controller to stop writing", func() bool { _, writes := measureRequests(f, 5*time.Second); return len(writes) == 0 })
	reads, writes := measureRequests(f, time.Minute)
	f.T.Logf("reads in one minute for three clusters: %v", reads)
	total := 0
	for _, n := range reads {
		total += n
	}
	for _, name := range []string{"bao", "second", "token"} { // policy verification updates the status every five minutes
		if description := "update {openbaoclusters status " + name + "}"; writes[description] == 1 {
			delete(writes, description)
		}
	}
	if len(writes) > 0 || total >= 3*25 {
		f.T.Errorf("got %d reads and writes %v, want fewer than 75 reads and no writes", total, writes)
	}
}

// measureRequests counts the controller's requests to the API server and token-0 during the given
// interval.
func measureRequests(f *nodetest.OpenBao, interval time.Duration) (reads, writes map[string]int) {
	f.T.Helper()
	file := filepath.Join(f.LogDir, "audit.log")
	before, err := os.Stat(file)
	if err != nil {
		f.T.Fatal(err)
	}
	requestsBefore := len(loggedRequests(f))
	time.Sleep(interval)
	log, err := os.ReadFile(file)
	if err != nil {
		f.T.Fatal(err)
	}
	reads, writes = map[string]int{}, map[string]int{}
	for line := range strings.Lines(string(log[before.Size():])) {
		var e struct {
			Verb      string
			ObjectRef struct{ Resource, Subresource, Name string }
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			f.T.Fatal(err)
		}
		description := fmt.Sprint(e.Verb, " ", e.ObjectRef)
		switch {
		case e.ObjectRef.Resource == "leases": // leader election renews the Lease every two seconds
		case e.ObjectRef.Resource == "events" && e.Verb == "patch": // client-go closes an Event series minutes after its last Event
		case e.Verb == "watch": // informers renew their watches at random times
		case e.Verb == "get" || e.Verb == "list":
			reads[description]++
		default:
			writes[description]++
		}
	}
	for _, r := range loggedRequests(f)[requestsBefore:] {
		switch {
		case r == "GET /v1/sys/health": // kubelet's probes
		case strings.HasPrefix(r, "GET "):
			reads[r]++
		default:
			writes[r]++
		}
	}
	return reads, writes
}
