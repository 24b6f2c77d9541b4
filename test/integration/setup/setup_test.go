package setup

import (
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/config"
)

// The doctor checks that are skipped before and after the provider starts.
var (
	skippedBeforeStart = map[string]report.Result{
		"registry.checkpoint": report.Skip, "status.consistency": report.Skip, "socket.kms": report.Skip,
		"encryptionconfig.provider": report.Skip, "encryptionconfig.identity": report.Skip,
	}
	skippedAfterStart = map[string]report.Result{"encryptionconfig.provider": report.Skip, "encryptionconfig.identity": report.Skip}
)

// TestInstall goes from an empty OpenBao server to a running provider with each auth method.
func TestInstall(t *testing.T) {
	t.Parallel()
	for _, method := range []string{config.MethodJWT, config.MethodCert, config.MethodAppRole} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			newNode(t, method).installAndVerify(t)
		})
	}
}

// installAndVerify installs the generated files, starts the provider and checks it with doctor.
func (n *node) installAndVerify(t *testing.T) {
	t.Helper()
	n.writeCredentials(t)
	commands := n.openBaoScript(t)
	n.runBaoScript(t, commands)
	n.runBaoScript(t, commands) // the script must be idempotent
	n.installFiles(t)
	n.assertDoctorPasses(t, skippedBeforeStart)
	n.startProvider(t)
	n.assertDoctorPasses(t, skippedAfterStart)
}
