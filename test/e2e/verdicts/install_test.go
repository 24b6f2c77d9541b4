package verdicts

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/testenv"
)

// localKeyConfig encrypts Secrets with a key in the file.
const localKeyConfig = `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers: [aescbc: {keys: [{name: current, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}]
`

// The API server is ready in each of these states. The fault would show only after the installation.
func TestInstallPredictsFaultsAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "give each node its own mount namespace, and to run install")
	t.Parallel()
	c := newCluster(t)
	const localKeyPath = "/etc/kubernetes/local-key.yaml"
	c.writeFile(localKeyPath, 0o600, []byte(localKeyConfig))
	c.launchAPIServer("--encryption-provider-config=" + localKeyPath)
	c.waitForCheck("/readyz", true)
	c.createSecret()
	c.registerMembers()
	// The requests keep the differences between the bundle and that file from hiding another refusal.
	dryRun := func() result {
		return c.runInstallAfter("", "--dry-run --allow key-removal,resource-removal")
	}
	const plansLastStage, patchWarning = "would be in stage 3", "kubeadm patch"
	healthy := dryRun()
	assertResult(t, "healthy node", healthy, 0, plansLastStage)
	if strings.Contains(healthy.output, patchWarning) {
		t.Errorf("install warns about a flag that kubeadm's configuration has:\n%s", healthy.output)
	}

	_, err := c.node.Client().CoreV1().ConfigMaps(metav1.NamespaceSystem).Update(t.Context(), &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "kubeadm-config"},
		Data:       map[string]string{"ClusterConfiguration": "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n"},
	}, metav1.UpdateOptions{})
	must.Succeed(t, err)
	assertResult(t, "flag from a patch", dryRun(), 0, patchWarning)

	c.saveBundleWith("- secrets\n", "- secret\n")
	assertResult(t, "misspelled resource", dryRun(), 4, "invalid resource")
	c.saveBundleWith("- secret\n", "- secrets\n")

	pod := c.describePod()
	pod.Spec.SecurityContext = &corev1.PodSecurityContext{RunAsUser: new(int64(999)), RunAsGroup: new(int64(999))}
	c.writePod(manifestPath, pod)
	assertResult(t, "API server without root", dryRun(), 4, "server.socketGroup")
	pod.Spec.SecurityContext.SupplementalGroups = []int64{0} // the provider's group on a machine
	c.writePod(manifestPath, pod)
	assertResult(t, "API server in the provider's group", dryRun(), 0, plansLastStage)

	const removedKeyPrefix = "k8s:enc:aescbc:v1:removed:"
	must.Succeed(t, c.Etcd.Put(t.Context(), secretsPrefix+"unreadable", []byte(removedKeyPrefix+strings.Repeat("x", 32))))
	assertResult(t, "Secret whose key was removed", dryRun(), 4, "secrets (1 with "+removedKeyPrefix+")")
}

func TestInstallWithoutReportFindsRetiredVersionAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "give each node its own mount namespace, and to run install")
	t.Parallel()
	c := newCluster(t)
	c.reconfigureProvider("server.reportSocketPath", "")
	c.start(kmsOnly)
	c.rotate()
	c.createSecret()
	c.registerMembers()
	c.waitForVerdict(state{}, install)

	// The API server still has the first Secret's key in its cache, and shows no fault.
	c.SetMinVersion("encryption", 2)
	c.changeRegistry("retire-versions", "--before-version", "2")
	c.waitForCheck("/readyz", true)
	c.waitForVerdict(state{isBroken: true, mentions: map[observer]string{install: "cannot decrypt secrets that need version 1"}}, install)
	if c.askOracle() == nil {
		t.Error("the oracle can still read the first Secret")
	}

	c.restoreVersions("1")
	c.waitForVerdict(state{}, install)
	must.Succeed(t, c.askOracle())
}

func TestInstallChecksSpaceInCustomEtcdDirectoryAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "give each node its own mount namespace, and to run install")
	t.Parallel()
	c := newCluster(t)
	c.start(kmsOnly)
	c.registerMembers()
	const dataDir = "/var/lib/custom-etcd"
	c.writePod("/etc/kubernetes/manifests/etcd.yaml", &corev1.Pod{Spec: corev1.PodSpec{
		Containers: []corev1.Container{{Name: "etcd", Command: []string{"etcd", "--data-dir=" + dataDir}}},
	}})
	c.writeFile("/var/lib/baokms-install/cleanup-pending", 0o600, nil)
	installWithDisk := func(size string) result {
		// A real run needs a writable unit directory, but the machine's /etc is read-only.
		return c.runInstallAfter(fmt.Sprintf(`mount -n --bind %s /etc/systemd/system
			mkdir -p %s
			mount -n -t tmpfs -o size=%s tmpfs %[2]s`, c.hostPath("/etc/systemd/system"), dataDir, size), "--yes")
	}
	assertResult(t, "full disk", installWithDisk("8m"), 4, dataDir+" has 8.0 MiB of free space")
	assertResult(t, "disk with room", installWithDisk("1g"), 0, "Compact and defragment")
}

// runInstallAfter runs a script and then install in the machine's mount namespace. The result includes
// the log of a successful run.
func (m *machine) runInstallAfter(script, args string) result {
	c := m.cluster
	c.t.Helper()
	return c.run(m.launcher, "sh", "-ec", script+"\nexec \"$0\" install "+args+" 2>&1", testenv.Binaries(c.t).Manager)
}

func assertResult(t *testing.T, state string, r result, exitCode int, text string) {
	t.Helper()
	unwrapped := strings.Join(strings.Fields(r.output), " ")
	if r.exitCode != exitCode || !strings.Contains(unwrapped, text) {
		t.Errorf("%s: exit code %d, want %d and the text %q:\n%s", state, r.exitCode, exitCode, text, r.output)
	}
}

// saveBundleWith replaces text in the EncryptionConfigurations of the machine's saved bundle.
func (m *machine) saveBundleWith(from, to string) {
	t := m.cluster.t
	t.Helper()
	b, err := bundle.ReadFile(m.hostPath(bundle.SavedPath))
	must.Succeed(t, err)
	for _, name := range []string{bundle.PrepareFile, bundle.EncryptFile, bundle.FinalFile} {
		file := b.File(name)
		file.Content = bytes.ReplaceAll(file.Content, []byte(from), []byte(to))
	}
	archive, err := b.Marshal()
	must.Succeed(t, err)
	m.writeFile(bundle.SavedPath, 0o600, archive)
}
