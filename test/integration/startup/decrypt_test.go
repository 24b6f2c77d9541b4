package startup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestEncryptChecksDoNotBlockDecrypt(t *testing.T) {
	t.Parallel()
	configureKey := func(settings fields) func(*testing.T, *framework.OpenBao) error {
		return func(t *testing.T, bao *framework.OpenBao) error {
			return bao.ConfigureKey(t.Context(), bao.Key(), settings)
		}
	}
	deny := func(path string) func(*testing.T, *framework.OpenBao) error {
		return func(t *testing.T, bao *framework.OpenBao) error {
			return bao.WritePolicy(t.Context(), framework.PolicyName, fmt.Sprintf(
				"path \"*\" { capabilities = [\"read\", \"update\"] }\npath %q { capabilities = [\"deny\"] }", bao.Mount()+path))
		}
	}
	for name, injectFault := range map[string]func(*testing.T, *framework.OpenBao) error{
		"exportable":        configureKey(fields{"exportable": true, "allow_plaintext_backup": true}),
		"upsert allowed":    func(t *testing.T, bao *framework.OpenBao) error { return bao.AllowUpsert(t.Context(), true) },
		"upsert unreadable": deny("/config/keys"),
		"encrypt denied":    deny("/encrypt/*"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
			// This provider can learn of the new version only through discovery.
			running := start(t, writeFiles(t, bao, fields{"status.probeInterval": "1h", "status.statusMaxStaleness": "4h"}))
			restarted := start(t, writeFiles(t, bao))
			older := waitForEncrypt(t, running)
			waitForEncrypt(t, restarted)
			must.Succeed(t, restarted.Stop())
			newer := rotateAndEncrypt(t, bao)
			must.Succeed(t, injectFault(t, bao))
			must.Succeed(t, restarted.Start(t.Context()))

			for role, p := range map[string]*framework.Provider{
				"running":     running,
				"with state":  restarted,
				"new node":    start(t, writeFiles(t, bao)),
				"memory mode": start(t, writeFiles(t, bao, memoryMode)),
			} {
				t.Run(role, func(t *testing.T) {
					t.Parallel()
					waitForDecrypt(t, p, newer)
					must.Succeed(t, decrypt(t, p, older))
					if _, err := encrypt(t, p); err == nil {
						t.Error("Encrypt succeeded despite the failed check")
					}
				})
			}
		})
	}
}

func TestUnwritableStateDoesNotBlockDecrypt(t *testing.T) {
	t.Parallel()
	for name, hasState := range map[string]bool{"with state": true, "without state": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
			files := writeFiles(t, bao)
			if hasState {
				p := start(t, files)
				waitForEncrypt(t, p)
				must.Succeed(t, p.Stop())
			}
			encrypted := rotateAndEncrypt(t, bao)
			dir := filepath.Dir(files.State)
			must.Succeed(t, os.Chmod(dir, 0o500))
			t.Cleanup(func() { must.Succeed(t, os.Chmod(dir, 0o700)) })

			p := startWithoutCapabilities(t, files)
			waitForDecrypt(t, p, encrypted)
			if _, err := encrypt(t, p); err == nil {
				t.Error("Encrypt succeeded although the registry cannot be saved")
			}
			must.Succeed(t, os.Chmod(dir, 0o700))
			waitForEncrypt(t, p)
		})
	}
}

// startWithoutCapabilities is like start, but file permissions also apply if the test runs as root.
func startWithoutCapabilities(t *testing.T, files framework.ProviderFiles) *framework.Provider {
	t.Helper()
	if os.Geteuid() != 0 {
		return start(t, files)
	}
	setpriv, err := exec.LookPath("setpriv")
	if err != nil {
		prereq.Missing(t, "setpriv is not in PATH; install util-linux")
	}
	return testenv.StartProvider(t, framework.ProviderOptions{Binary: setpriv, Files: files, NoWait: true, CommandLine: []string{
		"--bounding-set=-all", "--inh-caps=-all", testenv.Binaries(t).Provider, "serve", "--config", files.Config,
	}})
}

func TestCanaryIsSavedWhenSocketBindsAtStart(t *testing.T) {
	t.Parallel()
	p := start(t, writeFiles(t, testenv.OpenBao(t, framework.OpenBaoOptions{})))
	waitForEncrypt(t, p)
	if len(store.ReadCanary(p.Files.State)) == 0 {
		t.Error("the provider encrypts but has not saved a canary")
	}
}
