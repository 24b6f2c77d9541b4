package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/cli/setup"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

// TestRancherScriptAsRoot runs the install.sh of k3s and RKE2 bundles in private mount and PID
// namespaces. See testdata/rancher.sh for the scenarios.
func TestRancherScriptAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "create users and mount namespaces")
	if _, err := exec.LookPath("systemd-sysusers"); err != nil {
		prereq.Missing(t, "systemd-sysusers is not in PATH")
	}
	t.Parallel()
	n := newNode(t, config.MethodCert)
	n.options.CertCommonName = ""
	existing, err := filepath.Abs(initTestdata + "migrate/in-use.yaml")
	must(t, err)
	scenarios, err := filepath.Abs("testdata/rancher.sh")
	must(t, err)
	for _, c := range []struct{ scenario, platform, migrateFrom string }{
		{"new_server", setup.RKE2, ""},
		{"unencrypted_server", setup.K3s, ""},
		{"encrypted_server", setup.RKE2, existing},
	} {
		t.Run(c.scenario, func(t *testing.T) {
			n.options.For, n.options.MigrateFrom, n.options.AuthRole = c.platform, c.migrateFrom, c.scenario
			n.runInit(t, c.scenario)
			n.runBaoScript(t, "sh openbao.sh")
			cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--pid", "--kill-child", "--mount-proc", "bash", scenarios, c.scenario)
			cmd.Dir, cmd.Env = n.dir, append(os.Environ(), "PROVIDER="+n.binary, "PLATFORM="+c.platform, "EXISTING="+existing)
			if out, err := cmd.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), "passed\n") {
				t.Fatalf("%v:\n%s", err, out)
			}
		})
	}
}
