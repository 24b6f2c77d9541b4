package setup

import (
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/test/framework/setuptest"
)

// TestInstall goes from an empty OpenBao server to a running provider with each auth method.
func TestInstall(t *testing.T) {
	t.Parallel()
	for _, method := range []string{config.MethodJWT, config.MethodCert, config.MethodAppRole} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			setuptest.NewNode(t, method).InstallAndVerify(t)
		})
	}
}
