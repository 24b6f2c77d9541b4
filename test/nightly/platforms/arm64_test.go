package platforms_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/setuptest"
)

// The architectures take turns on one node, so each also reads the state that the other has written.
func TestARM64AndAMD64ProvidersDecryptEachOthersData(t *testing.T) {
	amd64 := extractProvider(t, "amd64")
	arm64 := emulate(t, extractProvider(t, "arm64"))
	for _, order := range []struct{ name, first, second string }{
		{"arm64 first", arm64, amd64},
		{"amd64 first", amd64, arm64},
	} {
		t.Run(order.name, func(t *testing.T) {
			n := setuptest.NewNode(t, config.MethodCert)
			n.WriteCredentials(t)
			n.InstallFiles(t)
			var stored []*kmsapi.DecryptRequest
			for _, binary := range []string{order.first, order.second, order.first} {
				n.Binary = binary
				n.StartProvider(t)
				stored = append(stored, kmstest.EncryptSeed(t, n.Provider))
				for _, request := range stored {
					assertReadable(t, n.Provider, request)
				}
				assertDoctorPasses(t, n.Provider)
				must.Succeed(t, n.Provider.Stop())
			}
		})
	}
}

// extractProvider returns the path of the binary from the provider's Linux archive.
func extractProvider(t *testing.T, arch string) string {
	t.Helper()
	dir := t.TempDir()
	archive := filepath.Join(buildCandidate(t), fmt.Sprintf("bao-kms-provider-%s-linux-%s.tar.gz", candidateVersion, arch))
	run(t, exec.CommandContext(t.Context(), "tar", "-xzf", archive, "-C", dir))
	return filepath.Join(dir, "bin", "bao-kms-provider")
}

// emulate returns the path of a script that runs an arm64 binary. QEMU rejects any other binary.
func emulate(t *testing.T, binary string) string {
	t.Helper()
	script := fmt.Sprintf("#!/bin/sh\nexec '%s' '%s' \"$@\"\n", findInstalled(t, "tools/platforms/qemu-aarch64-static"), binary)
	must.Succeed(t, os.WriteFile(binary+".sh", []byte(script), 0o755))
	return binary + ".sh"
}

// assertReadable requires the provider to decrypt the result of kmstest.EncryptSeed.
func assertReadable(t *testing.T, p *framework.Provider, stored *kmsapi.DecryptRequest) {
	t.Helper()
	response, err := kmstest.NewClient(t, p).Decrypt(t.Context(), stored)
	if err != nil || string(response.GetPlaintext()) != "a seed" {
		t.Errorf("Decrypt() = %q, %v, want the seed", response.GetPlaintext(), err)
	}
}

// assertDoctorPasses runs the doctor command of the provider's own binary.
func assertDoctorPasses(t *testing.T, p *framework.Provider) {
	t.Helper()
	result := kmstest.MustRunCommand(t, p, 0, "doctor")
	for _, id := range []string{"transit.pin", "registry.checkpoint", "socket.kms"} {
		if check := result.Check(id); check.Result != report.Pass {
			t.Errorf("doctor's check %s = %+v, want it to pass", id, check)
		}
	}
}
