// Package platforms_test runs the release artifacts with software that no other suite needs: dnf, an
// arm64 emulator, umoci and OpenTofu.
package platforms_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/node/nodetest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// candidateVersion precedes the version of the release from nodetest.CopyInstallFiles.
const candidateVersion = "v1.0.0-rc.1"

// candidate holds the result of buildCandidate. once guards the other fields.
var candidate struct {
	once sync.Once
	dir  string
	err  error
}

func TestMain(m *testing.M) { nodetest.Main(m) }

// buildCandidate returns the directory of a release for amd64 and arm64 that all tests share.
//
// The release tool requires both binaries, but the manager takes many minutes to cross-compile. The
// amd64 manager therefore takes its place, and no test may use the manager's arm64 artifacts.
func buildCandidate(t *testing.T) string {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		prereq.Missing(t, "this suite emulates arm64; run it on amd64")
	}
	manager, provider := testenv.Binaries(t).Manager, findInstalled(t, "linux-arm64/bao-kms-provider")
	candidate.once.Do(func() {
		arm64 := t.TempDir()
		for _, binary := range []string{manager, provider} {
			if candidate.err = os.Symlink(binary, filepath.Join(arm64, filepath.Base(binary))); candidate.err != nil {
				return
			}
		}
		candidate.dir, candidate.err = nodetest.WriteRelease(candidateVersion, filepath.Dir(manager), arm64)
	})
	must.Succeed(t, candidate.err)
	return candidate.dir
}

// findInstalled returns the absolute path of a file in the repository's bin directory.
func findInstalled(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(testenv.Binaries(t).Root, "bin", name)
	if _, err := os.Stat(path); err != nil {
		prereq.Missing(t, "%s is not installed; run `make nightly-platforms`", path)
	}
	return path
}

// run returns the combined output of a command that must succeed.
func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}
