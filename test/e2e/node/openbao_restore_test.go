package node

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
	"github.com/baokms/baokms/test/framework/testenv"
)

// The bucket runs on the provider's machine, so that it outlives the management cluster.
const (
	bucketEndpoint    = "http://10.88.200.1:8333"
	bucketCredentials = "export AWS_ACCESS_KEY_ID=test-access-key AWS_SECRET_ACCESS_KEY=test-secret-key\n"
)

// TestOpenBaoDisasterAsRoot rotates the seal key and the Transit key, destroys the management cluster
// and restores OpenBao in a new one from only the bucket and the current seal key. Meanwhile, a
// second OpenBaoCluster on each node follows the other procedures in docs/openbao/restore.md.
func TestOpenBaoDisasterAsRoot(t *testing.T) {
	t.Parallel()
	testenv.SeaweedFSBinary(t)
	f := newFixture(t)
	f.apply(strings.Replace(f.spec, "replicas: 3", "replicas: 1", 1))
	f.createLocalCluster()
	f.waitReady()
	f.logIn()
	workload := startWorkloadCluster(t, f.InstallProvider())
	workload.writeSecret(t, "version-1")
	f.runConcurrently("before the disaster", map[string]func(*fixture){
		"retained volumes": (*fixture).testRetainedVolumes,
		"rotate both keys": func(f *fixture) {
			f.enableBucket()
			f.RunGuide("generate-seal-key", "start-seal-rotation")
			f.rotateTransitKey(workload.socket) // Only this rotation can trigger the last snapshot.
		},
	})
	workload.restart(t)
	workload.writeSecret(t, "version-2")

	lost, machine := f.getCluster(), f.Machine
	sealKey := f.run("kubectl get secret bao-seal -o jsonpath='{.data." + lost.Spec.Seal.Static.Key + "}'")
	f.stop()

	f = newFixture(t)
	f.Connect(t, machine)
	f.createLocalCluster()
	f.runConcurrently("after the disaster", map[string]func(*fixture){
		"restore from the bucket": func(f *fixture) { f.restoreFromBucket(lost, sealKey) },
		"repeated data loss":      (*fixture).testRepeatedDataLoss,
	})
	// The provider is neither restarted nor given a new CA bundle.
	workload.restart(t)
	workload.writeSecret(t, "restored")
	workload.expectSecrets(t, "version-1", "version-2", "restored")
}

// runConcurrently runs the scenarios as subtests and stops the test if one fails.
func (f *fixture) runConcurrently(name string, scenarios map[string]func(*fixture)) {
	var wg sync.WaitGroup
	for scenario, run := range scenarios {
		// Unlike t.Parallel, this does not wait for other top-level tests to finish.
		wg.Go(func() { f.t.Run(name+"/"+scenario, func(t *testing.T) { run(f.withT(t)) }) })
	}
	wg.Wait()
	if f.t.Failed() {
		f.t.Fatal(f.run("kubectl get pods,jobs,pvc; kubectl describe openbaoclusters"))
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
	if err := (framework.EncryptionConfig{Provider: "workload-a", Socket: socket}).Write(file); err != nil {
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

func (f *fixture) enableBucket() {
	f.Machine.Run(f.t, bucketCredentials+`
		mkdir /var/lib/bucket
		weed -logtostderr server -dir=/var/lib/bucket -ip=127.0.0.1 -master.raftHashicorp -master.electionTimeout=1s \
			-master.volumeSizeLimitMB=16 -volume.max=100 -volume.minFreeSpace=0 -volume.port=9340 \
			-s3 -s3.ip.bind=0.0.0.0 -s3.port.iceberg=0 > /var/log/seaweedfs.log 2>&1 &
		until curl -s --noproxy '*' `+bucketEndpoint+`; do sleep 0.5; done
		until weed shell -master=127.0.0.1:9333 <<< s3.bucket.list | grep backups; do
			weed shell -master=127.0.0.1:9333 <<< 's3.bucket.create -name backups' || sleep 1
		done`)
	script := doctest.Code(f.t, f.guide, "s3-credentials", "enable-s3")
	f.run(bucketCredentials + strings.Replace(script, "https://s3.example.net", bucketEndpoint, 1))
}

// rotateTransitKey returns when the new version is backed up and the provider encrypts with it.
func (f *fixture) rotateTransitKey(socket string) {
	f.Machine.Run(f.t, `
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
	f.t.Logf("the new key version was backed up after %.1f s", time.Since(start).Seconds())

	client, err := kms.NewClient(socket)
	if err != nil {
		f.t.Fatal(err)
	}
	defer client.Close()
	f.waitFor("the provider to encrypt with version 2", func() bool {
		response, err := client.Encrypt(f.t.Context(), "disaster", []byte("a seed"))
		return err == nil && strings.Contains(string(response.Ciphertext), "vault:v2:")
	})
}

// restoreFromBucket first tries an unrelated seal key, then sealKey, which is in base64.
func (f *fixture) restoreFromBucket(lost *v1alpha1.OpenBaoCluster, sealKey string) {
	cluster := &v1alpha1.OpenBaoCluster{TypeMeta: lost.TypeMeta, ObjectMeta: metav1.ObjectMeta{Name: lost.Name}, Spec: lost.Spec}
	cluster.Spec.Replicas, cluster.Spec.Seal.Static.PreviousKey = 2, ""
	manifest, err := json.Marshal(cluster)
	if err != nil {
		f.t.Fatal(err)
	}
	if err := os.WriteFile(f.Path(installDir+"/bao.yaml"), manifest, 0o600); err != nil {
		f.t.Fatal(err)
	}
	replaceSealSecret := "kubectl delete secret bao-seal\n" +
		strings.Replace(doctest.Code(f.t, f.guide, "restore-seal-secret"), "2026", cluster.Spec.Seal.Static.Key, 1)
	f.run("kubectl delete secret bao-admins\n" + replaceSealSecret + bucketCredentials + doctest.Code(f.t, f.guide, "s3-credentials"))

	newest := f.findNewestBackup("bao", doctest.Code(f.t, f.guide, "find-backups"))
	start, wait, _ := strings.Cut(doctest.Code(f.t, f.guide, "restore-newest"), "\nkubectl")
	f.run("CLUSTER_ID=" + path.Dir(newest) + "\n" + start)
	f.waitFor("the wrong seal key to be rejected", func() bool {
		return strings.HasPrefix(f.getCondition("bao", "Initialized"), "RestoreFailed: ")
	})
	f.t.Log(f.getCondition("bao", "Initialized"))
	f.run("base64 -d <<< " + sealKey + " > seal.key\n" + replaceSealSecret)
	f.RunGuide("retry-restore")
	f.run("kubectl" + wait)
	if status := f.getCluster().Status; status.ClusterID != lost.Status.ClusterID || status.Restore.File != newest {
		f.t.Errorf("restored %+v as cluster %s, want %s", status.Restore, status.ClusterID, newest)
	}
	f.run("kubectl wait --for=condition=SnapshotsReady --timeout=4m openbaocluster/bao")
}

var backupNamePattern = regexp.MustCompile(`[-0-9a-f]{36}/\S+\.snap`)

// findNewestBackup runs a script that applies a manifest and returns the backup that blocks it.
func (f *fixture) findNewestBackup(cluster, script string) string {
	f.t.Helper()
	output := f.run(script)
	newest := backupNamePattern.FindString(output)
	if newest == "" || f.run("kubectl get statefulset --ignore-not-found "+cluster) != "" {
		f.t.Fatalf("existing backups did not block initialization: %s", output)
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
func (f *fixture) localGuide(markers ...string) string {
	f.t.Helper()
	return clusterNamePattern.ReplaceAllString(doctest.Code(f.t, f.guide, markers...), "local")
}

// createLocalCluster creates the cluster "local", which stores its snapshots on a PVC.
func (f *fixture) createLocalCluster() {
	link := filepath.Join(f.t.TempDir(), "bao")
	if err := os.Symlink(f.serverPath("bao-2.6"), link); err != nil {
		f.t.Fatal(err)
	}
	f.Import(f.t, Image{Names: []string{"localhost/openbao:2.6"}, User: "100:1000", Binaries: []string{link}, Entrypoint: []string{"bao"}})
	f.run("cp seal.key local.key\nkubectl create secret generic local-seal --from-file=2026=local.key\n" +
		"cat > local.yaml <<'END'\n" + localManifest + "END\nkubectl apply -f local.yaml\n" + f.localGuide("enable-snapshots"))
}

// waitForLocalSnapshot returns the name of the last snapshot once it differs from previous.
func (f *fixture) waitForLocalSnapshot(previous string) string {
	f.t.Helper()
	var file string
	f.waitFor("a snapshot of cluster local", func() bool {
		file = f.run("kubectl get openbaocluster local -o jsonpath='{.status.lastSnapshot.file}'")
		return file != previous
	})
	return file
}

// encryptLocally saves the credentials for localClient and a ciphertext for decryptLocally.
func (f *fixture) encryptLocally() {
	f.t.Helper()
	f.run(`kubectl get secret local-tls -o jsonpath='{.data.ca\.crt}' | base64 -d > local.pem
		kubectl get secret local-root-token -o jsonpath='{.data.token}' | base64 -d > local.token` + localClient + `
		until bao write -field=ciphertext transit/encrypt/a plaintext=Y2FuYXJ5 > local.ciphertext; do sleep 1; done`)
}

func (f *fixture) decryptLocally() {
	f.t.Helper()
	f.run(localClient + `until bao write transit/decrypt/a ciphertext=@local.ciphertext | grep Y2FuYXJ5; do sleep 1; done`)
}

// testRetainedVolumes deletes the cluster's objects, as deleting the namespace would.
func (f *fixture) testRetainedVolumes() {
	f.waitForLocalSnapshot("")
	f.encryptLocally()
	f.run(`volumes=$(kubectl get pvc data-local-0 local-snapshots -o jsonpath='{.items[*].spec.volumeName}')
		kubectl delete openbaocluster local --cascade=foreground
		kubectl delete secret,pvc --selector kms.baokms.io/openbao=local
		kubectl delete pvc local-snapshots
		kubectl wait --for=jsonpath='{.status.phase}'=Released --timeout=2m pv $volumes
		` + f.localGuide("rebind-volumes") + "kubectl apply -f local.yaml")
	f.waitForLocalSnapshot("")
	f.decryptLocally()
}

// testRepeatedDataLoss starts an empty cluster after a loss, loses that too, and restores the first.
func (f *fixture) testRepeatedDataLoss() {
	f.waitForLocalSnapshot("")
	f.encryptLocally()
	loseData := f.localGuide("remove-previous-cluster") + "kubectl delete secret --selector kms.baokms.io/openbao=local\n" +
		f.localGuide("find-backups")
	original := f.findNewestBackup("local", loseData)

	f.run("NEWEST=" + original + "\n" + f.localGuide("ignore-backups"))
	first := f.waitForLocalSnapshot("")
	f.run(f.localGuide("request-snapshot"))
	f.waitForLocalSnapshot(first)

	// The setting remains in the manifest, but must not approve the second loss.
	newest := f.findNewestBackup("local", "echo '    ignoreBackupsUpTo: "+original+"' >> local.yaml\n"+loseData)

	// The manifest has since moved to another seal key.
	f.run(`kubectl patch secret local-seal --patch "data: {'2026': null, '2027': '$(openssl rand -base64 32)'}"
		kubectl patch openbaocluster local --type merge --patch 'spec: {seal: {static: {key: "2027"}}}'`)
	start, _, _ := strings.Cut(f.localGuide("restore-older"), "\nkubectl")
	f.run("CLUSTER_ID=" + path.Dir(original) + " SNAPSHOT=" + path.Base(original) + " NEWEST=" + newest + "\n" + start)
	f.waitFor("the missing seal key to be reported", func() bool {
		return strings.HasPrefix(f.getCondition("local", "Initialized"), "SealKeyMissing: ")
	})
	f.run(strings.Replace(f.localGuide("restore-earlier-seal-key"), "seal.key", "local.key", 1))
	f.run(f.localGuide("finish-seal-rotation"))
	f.decryptLocally()
}
