package setup

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestGeneratedPlansAreValid validates the golden files of init against the CRD.
func TestGeneratedPlansAreValid(t *testing.T) {
	t.Parallel()
	kubeconfig := testenv.Kubectl(t, testenv.APIServer(t, framework.APIServerOptions{}), framework.User{}).Kubeconfig()
	create := func(args ...string) error {
		args = append([]string{"create", "--kubeconfig", kubeconfig, "--cache-dir", t.TempDir()}, args...)
		if out, err := exec.CommandContext(t.Context(), testenv.Binaries(t).Kubectl, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	must.Succeed(t, create("-f", "../../../config/crd/bases/kms.baokms.io_kmsrotationplans.yaml"))
	for _, variant := range []string{"systemd-jwt", "systemd-approle-all"} {
		poll.UntilSuccess(t, "the API server to accept the plan of "+variant, func() error {
			return create("--dry-run=server", "-f", filepath.Join(setuptest.InitTestdata, variant, "plan.yaml"))
		})
	}
}
