package setup

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/docs"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/setup/provision"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// guideDir is the output directory in the guides.
const guideDir = "workload-a"

// tryOnWorkstation runs commands in the parent of the output directory, with the kubectl plugin and an
// administrator's token.
func tryOnWorkstation(t *testing.T, n *setuptest.Node, script string) (string, error) {
	t.Helper()
	bin, binaries := t.TempDir(), testenv.Binaries(t)
	must.Succeed(t, os.Symlink(binaries.Manager, filepath.Join(bin, "kubectl-baokms")))
	must.Succeed(t, os.Symlink(binaries.Kubectl, filepath.Join(bin, "kubectl")))
	cmd := exec.CommandContext(t.Context(), "sh", "-e")
	cmd.Dir, cmd.Stdin = n.Root, strings.NewReader(script)
	cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + n.Root, "BAO_TOKEN=" + n.OpenBao.Root().Token()}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// runOnWorkstation requires that tryOnWorkstation succeeds, and extracts the new bundle.
func runOnWorkstation(t *testing.T, n *setuptest.Node, script string) string {
	t.Helper()
	out, err := tryOnWorkstation(t, n, script)
	if err != nil {
		t.Fatalf("%v:\n%s%s", err, script, out)
	}
	setuptest.ExtractBundle(t, filepath.Join(n.Dir, "control-plane.tar"), n.Dir)
	return out
}

// startGuideNode returns a running node, and a function that restarts its provider with the files that
// are installed, and verifies that it decrypts data from before.
func startGuideNode(t *testing.T, n *setuptest.Node) (assertDecrypts func()) {
	t.Helper()
	n.RunInit(t, guideDir)
	n.InstallFiles(t)
	n.StartProvider(t)
	stored := kmstest.EncryptSeed(t, n.Provider)
	return func() {
		t.Helper()
		must.Succeed(t, n.Provider.Restart(t.Context()))
		kmstest.AssertDecrypt(t, n.Provider, stored, codes.OK)
	}
}

func copyToWorkstation(t *testing.T, n *setuptest.Node, from, name string) {
	t.Helper()
	must.Succeed(t, os.WriteFile(filepath.Join(n.Root, name), []byte(kmstest.ReadFile(t, from)), 0o600))
}

func TestGuideReplacesServerCA(t *testing.T) {
	t.Parallel()
	n, newCA := setuptest.PrepareNode(t, testenv.OpenBao(t, emptyServer), config.MethodAppRole), testenv.CA(t)
	assertDecrypts := startGuideNode(t, n)
	copyToWorkstation(t, n, newCA.CertFile(), "new-ca.pem")
	trustBoth, trustNew := doctest.Code(t, docs.Init, "trust-both-cas"), doctest.Code(t, docs.Init, "trust-new-ca")

	before := kmstest.ReadFile(t, filepath.Join(n.Dir, "control-plane.tar"))
	if out, err := tryOnWorkstation(t, n, trustNew); err == nil || !strings.Contains(out, "#replace-openbaos-ca") ||
		kmstest.ReadFile(t, filepath.Join(n.Dir, "control-plane.tar")) != before {
		t.Errorf("starting with the last step returned %v, want a refusal that names the guide:\n%s", err, out)
	}

	output := runOnWorkstation(t, n, trustBoth)
	n.InstallFiles(t)
	assertDecrypts()
	must.Succeed(t, n.OpenBao.RestartWithCA(t.Context(), newCA))
	assertDecrypts()
	output += runOnWorkstation(t, n, trustNew)
	n.InstallFiles(t)
	assertDecrypts()
	if got := kmstest.ReadFile(t, n.RelocatePaths("/etc/openbao-kms/ca.pem")); got != kmstest.ReadFile(t, newCA.CertFile()) {
		t.Error("the node trusts more than the new CA")
	}
	if strings.Contains(output, "cannot connect") {
		t.Errorf("the documented order causes a warning:\n%s", output)
	}
}

func TestInitChecksNewCAAgainstEachServer(t *testing.T) {
	t.Parallel()
	c, newCA := newClusterOn(t, testenv.OpenBao(t, emptyServer), config.MethodAppRole), testenv.CA(t)
	bao, oldCA := c.node.OpenBao, c.node.OpenBao.CA()
	c.options.Address += "," + testenv.Proxy(t, oldCA, func(w http.ResponseWriter, r *http.Request) { framework.ForwardTo(bao)(w, r) }).Address()
	c.mustInit()

	// One of two servers has switched before the nodes trust the new CA.
	must.Succeed(t, bao.RestartWithCA(t.Context(), newCA))
	c.assertRefused(provision.CodeLockout, func(o *setup.Options) { o.CA = newCA.CertFile() })
	both := filepath.Join(t.TempDir(), "both.pem")
	must.Succeed(t, os.WriteFile(both, []byte(kmstest.ReadFile(t, oldCA.CertFile())+kmstest.ReadFile(t, newCA.CertFile())), 0o600))
	if r := c.mustInit(func(o *setup.Options) { o.CA = both }); len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], bao.Address()) {
		t.Errorf("the warnings are %q, want one about %s", r.Warnings, bao.Address())
	}
}

func TestGuideChangesAddress(t *testing.T) {
	t.Parallel()
	n := setuptest.PrepareNode(t, testenv.SharedOpenBao(t, emptyServer), config.MethodAppRole)
	n.Options.TransitMount, n.Options.AuthMount = "team/transit-address", "auth/login-address"
	var isRetired atomic.Bool
	forward := framework.ForwardTo(n.OpenBao)
	n.Options.Address = testenv.Proxy(t, n.OpenBao.CA(), func(w http.ResponseWriter, r *http.Request) {
		if isRetired.Load() {
			panic(http.ErrAbortHandler)
		}
		forward(w, r)
	}).Address()
	assertDecrypts := startGuideNode(t, n)
	setAddress := func(marker string) {
		t.Helper()
		line := strings.NewReplacer("https://openbao.example.net:8200", n.Options.Address, "https://bao.example.org:8200", n.OpenBao.Address()).
			Replace(doctest.Code(t, docs.Init, marker))
		path := filepath.Join(n.Dir, "config.yaml")
		edited := regexp.MustCompile(`(?ms)^openbao:\n.*?^  address: .*?\n`).ReplaceAllLiteralString(kmstest.ReadFile(t, path), line)
		must.Succeed(t, os.WriteFile(path, []byte(edited), 0o600))
		runOnWorkstation(t, n, doctest.Code(t, docs.Init, "update-bundles"))
		n.InstallFiles(t)
		assertDecrypts()
	}

	setAddress("both-addresses")
	isRetired.Store(true)
	assertDecrypts()
	setAddress("new-address")
}

func TestGuideDropsOldKeys(t *testing.T) {
	t.Parallel()
	n := setuptest.PrepareNode(t, testenv.SharedOpenBao(t, emptyServer), config.MethodAppRole)
	n.Options.TransitMount, n.Options.AuthMount = "team/transit-old-keys", "auth/login-old-keys"
	n.Options.MigrateFrom = setuptest.InitTestdata + "migrate/in-use.yaml"
	n.RunInit(t, guideDir)
	out := runOnWorkstation(t, n, doctest.Code(t, docs.Migrate, "drop-old-keys"))
	if strings.Contains(kmstest.ReadFile(t, filepath.Join(n.Dir, "control-plane.tar")), "aescbc") || strings.Contains(out, "revokes nothing") {
		t.Errorf("the bundle still has the old keys, or init took the entry for a node:\n%s", out)
	}
}
