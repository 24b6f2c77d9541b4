package node_test

import (
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestOpenBaoDisasterAsRoot rotates the seal key and the Transit key, destroys the management cluster
// and restores OpenBao in a new one from only the bucket and the current seal key. Meanwhile, a
// second OpenBaoCluster on each node follows the other procedures in docs/openbao/restore.md.
func TestOpenBaoDisasterAsRoot(t *testing.T) {
	t.Parallel()
	testenv.SeaweedFSBinary(t)
	f := nodetest.StartOpenBao(t)
	f.Apply(strings.Replace(f.Spec, "replicas: 3", "replicas: 1", 1))
	createLocalCluster(f)
	f.WaitReady()
	f.LogIn()
	workload := startWorkloadCluster(t, f.InstallProvider())
	workload.writeSecret(t, "version-1")
	makeLocalMistakes(f)
	runConcurrently(f, "before the disaster", map[string]func(*nodetest.OpenBao){
		"retained volumes": testRetainedVolumes,
		"rotate both keys": func(f *nodetest.OpenBao) {
			enableBucket(f)
			f.RunGuide("generate-seal-key", "start-seal-rotation")
			rotateTransitKey(f, workload.socket) // Only this rotation can trigger the last snapshot.
		},
	})
	workload.restart(t)
	workload.writeSecret(t, "version-2")

	lost, machine := f.GetCluster(), f.Machine
	sealKey := f.Run("kubectl get secret bao-seal -o jsonpath='{.data." + lost.Spec.Seal.Static.Key + "}'")
	f.Stop()

	f = nodetest.StartOpenBao(t)
	f.Connect(t, machine)
	createLocalCluster(f)
	runConcurrently(f, "after the disaster", map[string]func(*nodetest.OpenBao){
		"restore from the bucket": func(f *nodetest.OpenBao) { restoreFromBucket(f, lost, sealKey) },
		"repeated data loss":      testRepeatedDataLoss,
	})
	// The provider is neither restarted nor given a new CA bundle.
	workload.restart(t)
	workload.writeSecret(t, "restored")
	workload.expectSecrets(t, "version-1", "version-2", "restored")
}

// runConcurrently runs the scenarios as subtests and stops the test if one fails.
func runConcurrently(f *nodetest.OpenBao, name string, scenarios map[string]func(*nodetest.OpenBao)) {
	var wg sync.WaitGroup
	for scenario, run := range scenarios {
		// Unlike t.Parallel, this does not wait for other top-level tests to finish.
		wg.Go(func() { f.T.Run(name+"/"+scenario, func(t *testing.T) { run(f.WithT(t)) }) })
	}
	wg.Wait()
	if f.T.Failed() {
		f.T.Fatal(f.Run("kubectl get pods,jobs,pvc; kubectl describe openbaoclusters"))
	}
}

// workloadCluster is a control plane that depends on the provider.
type workloadCluster struct {
	api    *framework.APIServer
	socket string
}

func startWorkloadCluster(t *testing.T, socket string) workloadCluster {
	t.Helper()
	file := filepath.Join(t.TempDir(), "encryption.yaml")
	if err := framework.EncryptSecrets(framework.KMS("workload-a", socket)).Write(file); err != nil {
		t.Fatal(err)
	}
	return workloadCluster{api: testenv.APIServer(t, framework.APIServerOptions{EncryptionConfig: file}), socket: socket}
}

// restart clears the API server's key cache and makes it encrypt with the provider's current key.
func (w workloadCluster) restart(t *testing.T) {
	t.Helper()
	if err := w.api.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func (w workloadCluster) writeSecret(t *testing.T, name string) {
	t.Helper()
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, StringData: map[string]string{"name": name}}
	if _, err := testenv.Client(t, w.api).CoreV1().Secrets("default").Create(t.Context(), secret, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}

func (w workloadCluster) expectSecrets(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		secret, err := testenv.Client(t, w.api).CoreV1().Secrets("default").Get(t.Context(), name, metav1.GetOptions{})
		if err != nil || string(secret.Data["name"]) != name {
			t.Errorf("reading Secret %s = %v, %v; want the original data", name, secret, err)
		}
	}
}

// enableBucket uses the provider's machine, so that the bucket outlives the management cluster.
func enableBucket(f *nodetest.OpenBao) {
	nodetest.StartBucket(f.T, f.Machine)
	script := doctest.Code(f.T, f.Guide, "s3-credentials", "enable-s3")
	f.Run(nodetest.BucketCredentials + strings.Replace(script, "https://s3.example.net", nodetest.BucketEndpoint, 1))
}

// rotateTransitKey returns when the new version is backed up and the provider encrypts with it.
func rotateTransitKey(f *nodetest.OpenBao, socket string) {
	f.Machine.Run(f.T, `
		cat >> /etc/openbao-kms/config.yaml <<-'END'
		status: {probeInterval: 1s}
		rotation: {activationDelay: 1s}
		END
		provider=$(pgrep -f '^bao-kms-provider serve')
		kill $provider
		while kill -0 $provider; do sleep 0.1; done
		runuser -u openbao-kms -- bao-kms-provider serve >> /var/log/bao-kms-provider.log 2>&1 &`)
	start := time.Now()
	f.RunGuide("rotate-and-back-up")
	f.T.Logf("the new key version was backed up after %.1f s", time.Since(start).Seconds())

	client, err := kms.NewClient(socket)
	if err != nil {
		f.T.Fatal(err)
	}
	defer client.Close()
	f.WaitFor("the provider to encrypt with version 2", func() bool {
		response, err := client.Encrypt(f.T.Context(), "disaster", []byte("a seed"))
		return err == nil && strings.Contains(string(response.Ciphertext), "vault:v2:")
	})
}

// restoreFromBucket first tries an unrelated seal key, then sealKey, which is in base64.
func restoreFromBucket(f *nodetest.OpenBao, lost *v1alpha1.OpenBaoCluster, sealKey string) {
	cluster := &v1alpha1.OpenBaoCluster{TypeMeta: lost.TypeMeta, ObjectMeta: metav1.ObjectMeta{Name: lost.Name}, Spec: lost.Spec}
	cluster.Spec.Replicas, cluster.Spec.Seal.Static.PreviousKey = 2, ""
	manifest, err := json.Marshal(cluster)
	if err != nil {
		f.T.Fatal(err)
	}
	if err := os.WriteFile(f.Path(node.InstallDir+"/bao.yaml"), manifest, 0o600); err != nil {
		f.T.Fatal(err)
	}
	replaceSealSecret := "kubectl delete secret bao-seal\n" +
		strings.Replace(doctest.Code(f.T, f.Guide, "restore-seal-secret"), "2026", cluster.Spec.Seal.Static.Key, 1)
	f.Run("kubectl delete secret bao-admins\n" + replaceSealSecret + nodetest.BucketCredentials + doctest.Code(f.T, f.Guide, "s3-credentials"))

	newest := findNewestBackup(f, "bao", doctest.Code(f.T, f.Guide, "find-backups"))
	start, wait, _ := strings.Cut(doctest.Code(f.T, f.Guide, "restore-newest"), "\nkubectl")
	f.Run("CLUSTER_ID=" + path.Dir(newest) + "\n" + start)
	f.WaitFor("the wrong seal key to be rejected", func() bool {
		return strings.HasPrefix(f.GetCondition("bao", "Initialized"), "RestoreFailed: ")
	})
	f.T.Log(f.GetCondition("bao", "Initialized"))
	f.Run("base64 -d <<< " + sealKey + " > seal.key\n" + replaceSealSecret)
	f.RunGuide("retry-restore")
	f.Run("kubectl" + wait)
	if status := f.GetCluster().Status; status.ClusterID != lost.Status.ClusterID || status.Restore.File != newest {
		f.T.Errorf("restored %+v as cluster %s, want %s", status.Restore, status.ClusterID, newest)
	}
	f.Run("kubectl wait --for=condition=SnapshotsReady --timeout=4m openbaocluster/bao")
}

var backupNamePattern = regexp.MustCompile(`[-0-9a-f]{36}/\S+\.snap`)

// findNewestBackup runs a script that applies a manifest and returns the backup that blocks it.
func findNewestBackup(f *nodetest.OpenBao, cluster, script string) string {
	f.T.Helper()
	output := f.Run(script)
	newest := backupNamePattern.FindString(output)
	if newest == "" || f.Run("kubectl get statefulset --ignore-not-found "+cluster) != "" {
		f.T.Fatalf("existing backups did not block initialization: %s", output)
	}
	return newest
}

// localManifest uses the oldest supported OpenBao and retains as few snapshots as possible.
const localManifest = `apiVersion: kms.baokms.io/v1alpha1
kind: OpenBaoCluster
metadata: {name: local}
spec:
  version: 2.6.2
  image: localhost/openbao:2.6
  replicas: 1
  storage: {size: 1Gi}
  seal: {static: {secretName: local-seal, key: "2026"}}
  snapshots: {claimName: local-snapshots, keep: 1, minAge: 1s}
  init:
    mode: Operator
    requests:
    - {name: mount, path: sys/mounts/transit, data: {type: transit}}
    - {name: key, path: transit/keys/a}
`

// localClient configures bao with the CA and root token of the first cluster named "local".
const localClient = `
export BAO_ADDR=https://$(kubectl get service local -o jsonpath='{.spec.clusterIP}'):8200 BAO_CLIENT_TIMEOUT=5s
export BAO_TLS_SERVER_NAME=local.baokms-openbao.svc BAO_CACERT=local.pem BAO_TOKEN=$(cat local.token)
`

var clusterNamePattern = regexp.MustCompile(`\bbao\b`)

// localGuide returns code blocks of the guides for the cluster "local".
func localGuide(f *nodetest.OpenBao, markers ...string) string {
	f.T.Helper()
	return clusterNamePattern.ReplaceAllString(doctest.Code(f.T, f.Guide, markers...), "local")
}

// createLocalCluster creates the cluster "local", which stores its snapshots on a PVC.
func createLocalCluster(f *nodetest.OpenBao) {
	link := filepath.Join(f.T.TempDir(), "bao")
	if err := os.Symlink(f.ServerPath("bao-2.6"), link); err != nil {
		f.T.Fatal(err)
	}
	f.Import(f.T, node.Image{Names: []string{"localhost/openbao:2.6"}, User: "100:1000", Binaries: []string{link}, Entrypoint: []string{"bao"}})
	f.Run("cp seal.key local.key\nkubectl create secret generic local-seal --from-file=2026=local.key\n" +
		"cat > local.yaml <<'END'\n" + localManifest + "END\nkubectl apply -f local.yaml\n" + localGuide(f, "enable-snapshots"))
}

// waitForLocalSnapshot returns the name of the last snapshot once it differs from previous.
func waitForLocalSnapshot(f *nodetest.OpenBao, previous string) string {
	f.T.Helper()
	var file string
	f.WaitFor("a snapshot of cluster local", func() bool {
		file = f.Run("kubectl get openbaocluster local -o jsonpath='{.status.lastSnapshot.file}'")
		return file != previous
	})
	return file
}

// encryptLocally saves the credentials for localClient and a ciphertext for decryptLocally.
func encryptLocally(f *nodetest.OpenBao) {
	f.T.Helper()
	f.Run(`kubectl get secret local-tls -o jsonpath='{.data.ca\.crt}' | base64 -d > local.pem
		kubectl get secret local-root-token -o jsonpath='{.data.token}' | base64 -d > local.token` + localClient + `
		until bao write -field=ciphertext transit/encrypt/a plaintext=Y2FuYXJ5 > local.ciphertext; do sleep 1; done`)
}

func decryptLocally(f *nodetest.OpenBao) {
	f.T.Helper()
	f.Run(localClient + `until bao write transit/decrypt/a ciphertext=@local.ciphertext | grep Y2FuYXJ5; do sleep 1; done`)
}

// makeLocalMistakes runs a few cases of the systematic mistake test. The rest are in test/nightly/node.
func makeLocalMistakes(f *nodetest.OpenBao) {
	waitForLocalSnapshot(f, "")
	encryptLocally(f)
	f.Run(localClient + "bao secrets enable -path=transit-kms transit\nbao write -f transit-kms/keys/a")
	mistakes := &nodetest.Mistakes{Cluster: "local", Client: localClient, Mount: "transit-kms", Key: "a"}
	mistakes.Prepare(f)
	for _, c := range []nodetest.MistakeCase{
		{Target: "backup/newest-snapshot", Mistake: nodetest.Delete, WhileStopped: true},
		{Target: "Service/local", Mistake: nodetest.Corrupt},
	} {
		if !mistakes.Run(c) {
			f.T.FailNow()
		}
	}
}

// testRetainedVolumes deletes the cluster's objects, as deleting the namespace would.
func testRetainedVolumes(f *nodetest.OpenBao) {
	waitForLocalSnapshot(f, "")
	encryptLocally(f)
	f.Run(`volumes=$(kubectl get pvc data-local-0 local-snapshots -o jsonpath='{.items[*].spec.volumeName}')
		kubectl annotate openbaocluster local kms.baokms.io/confirm-deletion=local
		kubectl delete openbaocluster local --cascade=foreground
		kubectl delete secret,pvc --selector kms.baokms.io/openbao=local
		kubectl delete pvc local-snapshots
		kubectl wait --for=jsonpath='{.status.phase}'=Released --timeout=2m pv $volumes`)
	expectDuplicateVolumeToBeRejected(f)
	f.Run(localGuide(f, "rebind-volumes") + "kubectl apply -f local.yaml")
	waitForLocalSnapshot(f, "")
	decryptLocally(f)
}

// expectDuplicateVolumeToBeRejected adds the volume that a manually replaced voter leaves behind.
func expectDuplicateVolumeToBeRejected(f *nodetest.OpenBao) {
	f.Apply(`apiVersion: v1
kind: PersistentVolume
metadata: {name: an-outdated-volume}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  hostPath: {path: /outdated}
  claimRef: {namespace: baokms-openbao, name: data-local-0, uid: replaced}
`)
	output := f.Run("kubectl wait --for=jsonpath='{.status.phase}'=Released --timeout=2m pv/an-outdated-volume\n(\n" +
		localGuide(f, "rebind-volumes") + ") 2>&1 || echo failed")
	nodetest.AssertContains(f.T, output, "failed", "baokms-openbao/data-local-0")
	if created := f.Run("kubectl get pvc data-local-0 local-snapshots --ignore-not-found -o name"); created != "" {
		f.T.Fatalf("the guide created %s although it could not tell the volumes apart", created)
	}
	f.Run("kubectl delete pv an-outdated-volume")
}

// testRepeatedDataLoss starts an empty cluster after a loss, loses that too, and restores the first.
func testRepeatedDataLoss(f *nodetest.OpenBao) {
	waitForLocalSnapshot(f, "")
	encryptLocally(f)
	loseData := localGuide(f, "remove-previous-cluster") + "kubectl delete secret --selector kms.baokms.io/openbao=local\n" +
		localGuide(f, "find-backups")
	original := findNewestBackup(f, "local", loseData)

	f.Run("NEWEST=" + original + "\n" + localGuide(f, "ignore-backups"))
	first := waitForLocalSnapshot(f, "")
	f.Run(localGuide(f, "request-snapshot"))
	waitForLocalSnapshot(f, first)

	// The setting remains in the manifest, but must not approve the second loss.
	newest := findNewestBackup(f, "local", "echo '    ignoreBackupsUpTo: "+original+"' >> local.yaml\n"+loseData)

	// The manifest has since moved to another seal key.
	f.Run(`kubectl patch secret local-seal --patch "data: {'2026': null, '2027': '$(openssl rand -base64 32)'}"
		kubectl patch openbaocluster local --type merge --patch 'spec: {seal: {static: {key: "2027"}}}'`)
	start, _, _ := strings.Cut(localGuide(f, "restore-older"), "\nkubectl")
	f.Run("CLUSTER_ID=" + path.Dir(original) + " SNAPSHOT=" + path.Base(original) + " NEWEST=" + newest + "\n" + start)
	f.WaitFor("the missing seal key to be reported", func() bool {
		return strings.HasPrefix(f.GetCondition("local", "Initialized"), "SealKeyMissing: ")
	})
	f.Run(strings.Replace(localGuide(f, "restore-earlier-seal-key"), "seal.key", "local.key", 1))
	f.Run(localGuide(f, "finish-seal-rotation"))
	decryptLocally(f)
}
