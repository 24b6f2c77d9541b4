package testenv

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
)

// Binaries returns the paths of the test servers and the project's binaries, or reports a missing
// prerequisite. The functions that start a server call it first.
func Binaries(t testing.TB) framework.Binaries {
	t.Helper()
	binaries, err := FindBinaries()
	if err != nil {
		prereq.Missing(t, "%v", err)
	}
	return binaries
}

// FindBinaries is like Binaries, but returns an error that names the make target to run.
func FindBinaries() (framework.Binaries, error) {
	b, err := framework.FindBinaries()
	if err != nil {
		return b, err
	}
	workDir, err := os.Getwd()
	if err != nil {
		return b, err
	}
	suite, err := filepath.Rel(b.Root, workDir)
	if err != nil {
		return b, err
	}
	return b, checkBinaries(b, filepath.ToSlash(suite))
}

// checkBinaries returns an error unless the suite, a directory relative to the repository root, can
// run with b.
func checkBinaries(b framework.Binaries, suite string) error {
	target := "test"
	parts := strings.Split(suite, "/")
	if len(parts) > 2 && parts[0] == "test" && (parts[1] == "e2e" || parts[1] == "nightly") {
		target = parts[1] + "-" + parts[2]
		// These suites have no default control plane. That also keeps `go test ./...` from starting
		// all of them at once.
		if os.Getenv(framework.ControlPlaneEnv) == "" {
			return fmt.Errorf("%s does not select a control plane; run `make %s`", framework.ControlPlaneEnv, target)
		}
	}
	if _, err := os.Stat(b.OpenBao); err != nil && framework.UsesVault() {
		return fmt.Errorf("%s is not installed; install micromamba and run `make servers`, or set %s", b.OpenBao, framework.VaultEnv)
	}
	for _, path := range []string{b.OpenBao, b.Etcd, b.APIServer, b.Kubectl, b.Provider, b.Manager} {
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("%s is not installed; run `make %s`", path, target)
		}
	}
	return nil
}
