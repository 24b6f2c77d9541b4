package node

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/baokms/baokms/docs"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/test/framework"
)

//go:embed testdata
var testdata embed.FS

// TestInstallAsRoot installs a release's images and manifests on a kubeadm control plane by
// following docs/install/manual.md and docs/manager.md. It then rotates, retires and restores key
// versions.
func TestInstallAsRoot(t *testing.T) {
	requireRoot(t)
	t.Parallel()
	n := Start(t)
	prepareStaticPodInstall(t, n)
	runScript(t, n, "import images", "cd release\n"+doctest.Code(t, n.readDoc(t, "release.md"), "import-images"))

	n.Run(t, "kubectl create secret generic before --from-literal=word=hello")
	runTestdataScript(t, n, "openbao")
	runInstallGuide(t, n, "configure-openbao")
	runInstallGuide(t, n, "extract-bundle", "install-binary", "install-files")
	runInstallGuide(t, n, "static-pod")
	runInstallGuide(t, n, "verify-provider", "verify-key")
	runInstallGuide(t, n, "configure-kubeadm", "restart-apiserver", "enable-encryption")
	runTestdataScript(t, n, "manager") // overlaps with the API server's configuration reload
	runInstallGuide(t, n, "verify-apiserver")
	evidence := runInstallGuide(t, n, "rewrite-secrets")
	if !regexp.MustCompile(`(?m)^ *openbao-kms-workload-a +1 +\S+ +secrets +[1-9]`).MatchString(evidence) {
		t.Error("etcd contains no encrypted Secrets")
	}
	if regexp.MustCompile(`(?m)^ *\(identity\)( +-)* +secrets +[1-9]`).MatchString(evidence) {
		t.Error("etcd contains unencrypted Secrets")
	}
	runInstallGuide(t, n, "verify-live-objects", "remove-identity")
	n.Run(t, "kubectl create secret generic after --from-literal=word=hello")
	assertEncryptedAndReadable(t, n, "before", "after")
	testHostedControlPlane(t, n)
	runScript(t, n, "rotate", adminEnv+"for version in 2 3; do bao write -f transit-kms/keys/workload-a/rotate; done")

	// Encryption must survive kubeadm regenerating the API server manifest.
	runTestdataScript(t, n, "upgrade")
	n.Run(t, "kubectl create secret generic upgraded --from-literal=word=hello")
	assertEncryptedAndReadable(t, n, "before", "after", "upgraded")

	runScript(t, n, "wait for promotion",
		"until runuser -u openbao-kms -- bao-kms-provider verify-rotation | grep '^  active .*version 3'; do sleep 0.5; done")

	testPowerFailure(t, n, time.Minute)
	assertEncryptedAndReadable(t, n, "before", "after", "upgraded")

	// The API server restarted after the promotion, so it encrypts with version 3.
	backUpEtcd(t, n)
	retireVersions(t, n)
	assertEncryptedAndReadable(t, n, "before", "after", "upgraded")
	testRestoreAfterRetirement(t, n)
	assertEncryptedAndReadable(t, n, "before", "after", "upgraded")
}

// adminEnv is a script prefix that authenticates the bao CLI as an administrator.
const adminEnv = "export BAO_ADDR=https://" + Address + ":8200 BAO_CACERT=ca.pem BAO_TOKEN=$(< token)\n"

// retireVersions retires key versions 1 and 2 by following docs/retire.md.
func retireVersions(t *testing.T, n *Node) {
	t.Helper()
	guide := n.readDoc(t, "retire.md")
	for _, markers := range [][]string{
		{"raise-min-encryption", "rewrite"}, {"plan-retirement"}, {"apply-retirement"}, {"verify-retirement", "raise-min-decryption"},
	} {
		runScript(t, n, strings.Join(markers, ", "), adminEnv+doctest.Code(t, guide, markers...))
	}
	if p := getPlan(t, n, "retire-versions --before-version 3"); p.StateHash != p.NextStateHash {
		t.Errorf("plan after retirement = %+v, want equal hashes", p)
	}
}

// plan holds the state hashes that retire-versions and restore-versions report.
type plan struct{ StateHash, NextStateHash string }

func getPlan(t *testing.T, n *Node, command string) (p plan) {
	t.Helper()
	out := n.Run(t, "runuser -u openbao-kms -- bao-kms-provider "+command+" --output json")
	if err := json.Unmarshal([]byte(out), &p); err != nil {
		t.Fatal(err)
	}
	return p
}

// fillHash replaces the hash placeholder in a documented command.
func (p plan) fillHash(script string) string {
	return strings.Replace(script, "sha256:…", p.StateHash, 1)
}

// backUpEtcd saves an etcd snapshot as backup.db.
func backUpEtcd(t *testing.T, n *Node) {
	t.Helper()
	n.Run(t, `cd /etc/kubernetes/pki/etcd
		curl -sS --fail --cacert ca.crt --cert server.crt --key server.key https://127.0.0.1:2379/v3/maintenance/snapshot -d '{}' |
			sed -n 's/.*"blob":"\([^"]*\)".*/\1/p' | base64 -d > `+installDir+`/backup.db`)
}

// testRestoreAfterRetirement restores the etcd snapshot taken before the retirement. Its Secrets
// are unreadable until the key versions are restored as described in docs/retire.md.
func testRestoreAfterRetirement(t *testing.T, n *Node) {
	t.Helper()
	output := runScript(t, n, "restore the etcd snapshot", `
		mkdir stopped
		mv /etc/kubernetes/manifests/{etcd,kube-apiserver}.yaml stopped
		while pgrep -x 'etcd|kube-apiserver'; do pkill -KILL -x kube-apiserver || true; sleep 0.2; done > /dev/null
		rm -r /var/lib/etcd
		etcdutl snapshot restore backup.db --data-dir /var/lib/etcd --bump-revision 1000000000 --mark-compacted
		mv stopped/* /etc/kubernetes/manifests
		until { kubectl get secret after 2>&1 || true; } | grep decrypt; do sleep 0.2; done
		runuser -u openbao-kms -- bao-kms-provider doctor`)
	// The API server's error names the class and the remedy, and doctor lists the retired versions.
	assertContains(t, output, "key_id_unknown", "bao-kms-provider restore-versions", "versions 1, 2")

	guide := n.readDoc(t, "retire.md")
	// The evidence command exits with 4 if the key cannot decrypt the backup, and with 0 if it can.
	checkBackup := "PATH=$PATH:.\n" + adminEnv + doctest.Code(t, guide, "check-backup")
	output = runScript(t, n, "check that the backup cannot be decrypted", "set +e\n"+checkBackup+"[ $? = 4 ]")
	assertContains(t, output, "forbidden", "min_decryption_version=1")
	runScript(t, n, "lower the minimum decryption version",
		adminEnv+doctest.Code(t, guide, "lower-min-decryption")+checkBackup+doctest.Code(t, guide, "plan-restore"))
	apply := getPlan(t, n, "restore-versions --versions 1,2").fillHash(doctest.Code(t, guide, "apply-restore"))
	runScript(t, n, "restore the versions and restart the API server", apply+`
		pkill -KILL kube-apiserver
		until curl -fks https://127.0.0.1:6443/readyz; do sleep 0.2; done`)
}

func assertContains(t *testing.T, output string, substrings ...string) {
	t.Helper()
	for _, want := range substrings {
		if !strings.Contains(output, want) {
			t.Errorf("output does not contain %q:\n%s", want, output)
		}
	}
}

// testPowerFailure reboots the node and starts OpenBao only after the given outage. The API server
// must then read and write Secrets without intervention. Its /readyz endpoint recovers later (see
// docs/design/real-node.md).
func testPowerFailure(t *testing.T, n *Node, outage time.Duration) {
	t.Helper()
	n.PowerCycle(t)
	time.Sleep(outage) // the simulated outage
	runTestdataScript(t, n, "openbao")
	start := time.Now()
	n.Run(t, "until kubectl get secret before && kubectl annotate --overwrite secret before recovered=yes; do sleep 0.1; done &>/dev/null")
	recoveryTime := time.Since(start)
	t.Logf("after an outage of %v, Secrets were available %.1f s after OpenBao started", outage, recoveryTime.Seconds())
	if recoveryTime > stallTimeout {
		t.Errorf("recovery took %v, want at most %v", recoveryTime, stallTimeout)
	}
}

// encryptedPrefix starts every value that a KMS v2 provider has encrypted.
const encryptedPrefix = "k8s:enc:kms:v2:"

// assertEncryptedAndReadable checks that the Secrets are encrypted in etcd and readable through the
// API server.
func assertEncryptedAndReadable(t *testing.T, n *Node, names ...string) {
	t.Helper()
	for _, name := range names {
		if stored := readSecretFromEtcd(t, n, name); !strings.HasPrefix(stored, encryptedPrefix) {
			t.Errorf("Secret %s is stored as %.60q, want prefix %s", name, stored, encryptedPrefix)
		}
		if word := n.Run(t, "kubectl get secret "+name+" -o jsonpath='{.data.word}' | base64 -d"); word != "hello" {
			t.Errorf("Secret %s contains %q, want hello", name, word)
		}
	}
}

// prepareStaticPodInstall copies the installation files to the node and adds the output of
// `bao-kms-provider init`.
func prepareStaticPodInstall(t *testing.T, n *Node) {
	t.Helper()
	copyInstallFiles(t, n, t.TempDir())
	runScript(t, n, "init", `
		./bao-kms-provider init workload-a --address https://`+Address+`:8200 --ca ca.pem \
			--for static-pod --image localhost/bao-kms-provider:v1.0.0 --provider-name openbao-kms-workload-a
		# Promote a new key version on the second probe instead of after four minutes.
		echo 'rotation: {requireStableObservationCount: 1, activationDelay: 1s}' >> workload-a/config.yaml
		./bao-kms-provider init workload-a
		mv workload-a/* .`)
}

// copyInstallFiles copies dir to installDir on the node, adding OpenBao and its certificates, the
// project's binaries and a release.
func copyInstallFiles(t *testing.T, n *Node, dir string) {
	t.Helper()
	servers, err := framework.FindBinaries()
	if err != nil {
		t.Fatal(err)
	}
	ca, err := framework.NewCA(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	server, err := ca.Issue("server", framework.CertRequest{Hosts: []string{Address, "openbao.example.net"}})
	if err != nil {
		t.Fatal(err)
	}
	for name, source := range map[string]string{
		"ca.pem": ca.CertFile(), "openbao.pem": server.CertFile, "openbao-key.pem": server.KeyFile,
		"bao-kms-provider": filepath.Join(n.binDir, "bao-kms-provider"),
		"bao-kms-manager":  filepath.Join(n.binDir, "bao-kms-manager"),
		"bao":              servers.OpenBao,
	} {
		content, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	release, err := buildRelease()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.CopyFS(n.Path(installDir), os.DirFS(dir)), os.CopyFS(n.Path(installDir+"/release"), os.DirFS(release))); err != nil {
		t.Fatal(err)
	}
}

// buildRelease packages the binaries once for all tests and returns the release directory.
var buildRelease = sync.OnceValues(func() (string, error) {
	paths, err := framework.FindBinaries()
	if err != nil {
		return "", err
	}
	binDir, distDir := filepath.Join(sharedDir, "bin"), filepath.Join(sharedDir, "dist")
	if err := os.Mkdir(binDir, 0o755); err != nil {
		return "", err
	}
	if err := os.Symlink(filepath.Join(paths.Root, "bin"), filepath.Join(binDir, runtime.GOARCH)); err != nil {
		return "", err
	}
	cmd := exec.Command("go", "run", ".", "-version", "v1.0.0", "-date", "2026-01-02T03:04:05Z", "-bin-dir", binDir, "-output-dir", distDir)
	cmd.Dir = filepath.Join(paths.Root, "hack", "release")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building the release: %w\n%s", err, out)
	}
	return distDir, nil
})

// runInstallGuide runs the marked blocks of docs/install/manual.md as root and as the OpenBao
// administrator.
func runInstallGuide(t *testing.T, n *Node, markers ...string) string {
	t.Helper()
	script := "export BAO_CACERT=ca.pem BAO_TOKEN=$(< token)\n" + doctest.Code(t, docs.Install, markers...)
	return runScript(t, n, strings.Join(markers, ", "), script)
}

// runScript runs a script in installDir and logs its duration and output.
func runScript(t *testing.T, n *Node, name, script string) string {
	t.Helper()
	start := time.Now()
	out := n.Run(t, "cd "+installDir+"\n"+skipDelays+script)
	t.Logf("%s, %.1f s:\n%s", name, time.Since(start).Seconds(), out)
	return out
}

// skipDelays defines shell wrappers that speed up the documented commands. The kubeadm wrapper
// kills the old API server instead of waiting for its 30-second grace period. The manager wrapper
// rewrites without waiting for the plan's settle time, because the API server already uses the new
// key.
const skipDelays = `
kubeadm() {
	if [ "$1" = upgrade ]; then
		touch started
		( until [ /etc/kubernetes/manifests/kube-apiserver.yaml -nt started ]; do sleep 0.1; done; sleep 2; pkill -KILL kube-apiserver ) &
	fi
	command kubeadm "$@"
}
bao-kms-manager() {
	if [ "$1" = rewrite ]; then set -- "$@" --ignore-plans; fi
	command bao-kms-manager "$@"
}
`

// runTestdataScript runs a script from testdata/ in installDir.
func runTestdataScript(t *testing.T, n *Node, script string) {
	t.Helper()
	content, err := testdata.ReadFile("testdata/" + script + ".sh")
	if err != nil {
		t.Fatal(err)
	}
	runScript(t, n, script, string(content))
}

// readSecretFromEtcd returns the stored value of a Secret, bypassing the API server.
func readSecretFromEtcd(t *testing.T, n *Node, name string) string {
	t.Helper()
	return n.Run(t, fmt.Sprintf(`
		cd /etc/kubernetes/pki/etcd
		curl -sS --fail --cacert ca.crt --cert server.crt --key server.key https://127.0.0.1:2379/v3/kv/range \
			-d '{"key": "'$(printf /registry/secrets/default/%s | base64 -w 0)'"}' |
			sed 's/.*"value":"\([^"]*\)".*/\1/' | base64 -d`, name))
}
