package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/setuptest"
)

// TestRancherScriptAsRoot runs the install.sh of k3s and RKE2 bundles in private mount and PID
// namespaces. See testdata/rancher.sh for the scenarios.
func TestRancherScriptAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "create users and mount namespaces")
	if _, err := exec.LookPath("systemd-sysusers"); err != nil {
		prereq.Missing(t, "systemd-sysusers is not in PATH")
	}
	t.Parallel()
	n := setuptest.NewNode(t, config.MethodCert)
	n.Options.CertCommonName, n.Options.UseExistingKey = "", true
	existing, err := filepath.Abs(setuptest.InitTestdata + "migrate/in-use.yaml")
	must.Succeed(t, err)
	scenarios, err := filepath.Abs("testdata/rancher.sh")
	must.Succeed(t, err)
	for _, c := range []struct{ scenario, platform, migrateFrom string }{
		{"new_server", setup.RKE2, ""},
		{"unencrypted_server", setup.K3s, ""},
		{"encrypted_server", setup.RKE2, existing},
		{"unanswered_check", setup.K3s, ""},
	} {
		t.Run(c.scenario, func(t *testing.T) {
			n.Options.For, n.Options.MigrateFrom, n.Options.AuthRole = c.platform, c.migrateFrom, c.scenario
			n.RunInit(t, c.scenario)
			cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--pid", "--kill-child", "--mount-proc", "bash", scenarios, c.scenario)
			cmd.Dir, cmd.Env = n.Dir, append(os.Environ(), "PROVIDER="+n.Binary, "PLATFORM="+c.platform, "EXISTING="+existing)
			if out, err := cmd.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), "passed\n") {
				t.Fatalf("%v:\n%s", err, out)
			}
		})
	}
}
