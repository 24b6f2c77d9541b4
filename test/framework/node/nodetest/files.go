package nodetest

import (
	"embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/node"
)

//go:embed testdata
var testdata embed.FS

// AdminEnv is a script prefix that authenticates the bao CLI as an administrator.
const AdminEnv = "export BAO_ADDR=https://" + node.Address + ":8200 BAO_CACERT=ca.pem BAO_TOKEN=$(< token)\n"

// InstallPlugin is a script prefix that provides `kubectl baokms` on a node with the files of
// CopyInstallFiles.
const InstallPlugin = "ln -sf " + node.InstallDir + "/bao-kms-manager /usr/local/bin/kubectl-baokms\n"

// CopyInstallFiles copies dir to installDir on the node, adding OpenBao and its certificates, the
// project's binaries and a release.
func CopyInstallFiles(t *testing.T, n *node.Node, dir string) {
	t.Helper()
	CopyBinaries(t, n, dir)
	release, err := buildRelease()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(n.Path(node.InstallDir+"/release"), os.DirFS(release)); err != nil {
		t.Fatal(err)
	}
}

// CopyBinaries is like CopyInstallFiles without the release, which takes long to build.
func CopyBinaries(t *testing.T, n *node.Node, dir string) {
	t.Helper()
	servers, err := framework.FindBinaries()
	if err != nil {
		t.Fatal(err)
	}
	ca, err := framework.NewCA(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	server, err := ca.Issue("server", framework.CertRequest{Hosts: []string{node.Address, "openbao.example.net"}})
	if err != nil {
		t.Fatal(err)
	}
	for name, source := range map[string]string{
		"ca.pem": ca.CertFile(), "openbao.pem": server.CertFile, "openbao-key.pem": server.KeyFile,
		"bao-kms-provider": filepath.Join(n.BinDir, "bao-kms-provider"),
		"bao-kms-manager":  filepath.Join(n.BinDir, "bao-kms-manager"),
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
	if err := os.CopyFS(n.Path(node.InstallDir), os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
}

// buildRelease packages the binaries once for all tests and returns the release directory.
var buildRelease = sync.OnceValues(func() (string, error) {
	root, err := framework.Root()
	if err != nil {
		return "", err
	}
	return WriteRelease("v1.0.0", filepath.Join(root, "bin"))
})

// WriteRelease runs the release tool and returns the release directory, which Main removes. Each of
// platformDirs contains both binaries for one platform.
func WriteRelease(version string, platformDirs ...string) (string, error) {
	root, err := framework.Root()
	if err != nil {
		return "", err
	}
	binDir, err := os.MkdirTemp(sharedDir, "release")
	if err != nil {
		return "", err
	}
	for _, dir := range platformDirs {
		if err := os.Symlink(dir, filepath.Join(binDir, filepath.Base(dir))); err != nil {
			return "", err
		}
	}
	distDir := binDir + "-dist"
	cmd := exec.Command("go", "run", ".", "-version", version, "-date", "2026-01-02T03:04:05Z", "-bin-dir", binDir, "-output-dir", distDir)
	cmd.Dir = filepath.Join(root, "hack", "release")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building the release: %w\n%s", err, out)
	}
	return distDir, nil
}

// RunScript runs a script in installDir and logs its duration and output.
func RunScript(t *testing.T, n *node.Node, name, script string) string {
	t.Helper()
	start := time.Now()
	out := n.Run(t, "cd "+node.InstallDir+"\n"+skipDelays+script)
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

// RunTestdataScript runs a script from testdata/ in installDir.
func RunTestdataScript(t *testing.T, n *node.Node, script string) {
	t.Helper()
	content, err := testdata.ReadFile("testdata/" + script + ".sh")
	if err != nil {
		t.Fatal(err)
	}
	RunScript(t, n, script, string(content))
}
