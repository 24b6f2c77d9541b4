package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestIssuedCertificates adds and revokes nodes and replaces the client CA, as the guides describe.
func TestIssuedCertificates(t *testing.T) {
	t.Parallel()
	n := setuptest.NewNode(t, config.MethodCert)
	n.Options.CertCommonName, n.Options.Dir = "", filepath.Join(n.Root, "issued")
	apply := func(o setup.Options, nodes ...string) error {
		o.Nodes = nodes
		_, err := setup.Init(o)
		must.Succeed(t, err)
		return n.TryBaoScript(t, "unset BAO_CACERT VAULT_CACERT; sh "+filepath.Join(o.Dir, "openbao.sh"))
	}
	unpack := func(name string) *setuptest.Node {
		other := *n
		other.Dir = testenv.Dir(t)
		setuptest.ExtractBundle(t, filepath.Join(n.Options.Dir, name+".tar"), other.Dir)
		return &other
	}
	edit := func(name, from, to string) {
		path := filepath.Join(n.Options.Dir, name)
		must.Succeed(t, os.WriteFile(path, []byte(strings.Replace(kmstest.ReadFile(t, path), from, to, 1)), 0o600))
	}
	canLogIn := func(n *setuptest.Node) bool { return loginFrom(t, n, "127.0.0.1") != "" }

	must.Succeed(t, apply(n.Options, "cp-1"))
	first := unpack("cp-1")
	must.Succeed(t, apply(n.Options, "cp-2"))
	second := unpack("cp-2")
	if !canLogIn(first) || !canLogIn(second) {
		t.Fatal("both nodes must be able to log in after the second was added")
	}

	sameName := n.Options
	sameName.Dir = filepath.Join(n.Root, "same-name")
	if err := apply(sameName, "cp-1"); err == nil || !strings.Contains(err.Error(), "REPLACE_CLIENT_CA") || !canLogIn(first) {
		t.Fatalf("the script of another directory returned %v, want it to keep the role's CA", err)
	}

	edit("init.yaml", "- cp-2", "")
	must.Succeed(t, apply(n.Options))
	if !canLogIn(first) || canLogIn(second) {
		t.Fatal("only the first node may log in after the second was removed")
	}

	must.Succeed(t, os.RemoveAll(filepath.Join(n.Options.Dir, "private")))
	must.Succeed(t, os.Remove(filepath.Join(n.Options.Dir, "client-ca.pem")))
	edit("config.yaml", ` name: "`, ` name: "new-`)
	must.Succeed(t, apply(n.Options))
	if !canLogIn(first) {
		t.Error("replacing the CA locked out a node that has the previous bundle")
	}
	renewed := unpack("cp-1")
	renewed.InstallFiles(t)
	renewed.AssertDoctorPasses(t, setuptest.SkippedBeforeStart)
}
