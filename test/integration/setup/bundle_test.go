package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/cli/setup"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestIssuedCertificates adds and revokes nodes and replaces the client CA, as the guides describe.
func TestIssuedCertificates(t *testing.T) {
	t.Parallel()
	n := newNode(t, config.MethodCert)
	n.options.CertCommonName, n.options.Dir = "", filepath.Join(n.root, "issued")
	apply := func(o setup.Options, nodes ...string) error {
		o.Nodes = nodes
		_, err := setup.Init(o)
		must(t, err)
		return n.tryBaoScript(t, "unset BAO_CACERT VAULT_CACERT; sh "+filepath.Join(o.Dir, "openbao.sh"))
	}
	unpack := func(name string) *node {
		other := *n
		other.dir = testenv.Dir(t)
		extractBundle(t, filepath.Join(n.options.Dir, name+".tar"), other.dir)
		return &other
	}
	edit := func(name, from, to string) {
		path := filepath.Join(n.options.Dir, name)
		must(t, os.WriteFile(path, []byte(strings.Replace(kmstest.ReadFile(t, path), from, to, 1)), 0o600))
	}
	canLogIn := func(n *node) bool { return n.loginFrom(t, "127.0.0.1") != "" }

	must(t, apply(n.options, "cp-1"))
	first := unpack("cp-1")
	must(t, apply(n.options, "cp-2"))
	second := unpack("cp-2")
	if !canLogIn(first) || !canLogIn(second) {
		t.Fatal("both nodes must be able to log in after the second was added")
	}

	sameName := n.options
	sameName.Dir = filepath.Join(n.root, "same-name")
	if err := apply(sameName, "cp-1"); err == nil || !strings.Contains(err.Error(), "REPLACE_CLIENT_CA") || !canLogIn(first) {
		t.Fatalf("the script of another directory returned %v, want it to keep the role's CA", err)
	}

	edit("init.yaml", "- cp-2", "")
	must(t, apply(n.options))
	if !canLogIn(first) || canLogIn(second) {
		t.Fatal("only the first node may log in after the second was removed")
	}

	must(t, os.RemoveAll(filepath.Join(n.options.Dir, "private")))
	must(t, os.Remove(filepath.Join(n.options.Dir, "client-ca.pem")))
	edit("config.yaml", ` name: "`, ` name: "new-`)
	must(t, apply(n.options))
	if !canLogIn(first) {
		t.Error("replacing the CA locked out a node that has the previous bundle")
	}
	renewed := unpack("cp-1")
	renewed.installFiles(t)
	renewed.assertDoctorPasses(t, skippedBeforeStart)
}
