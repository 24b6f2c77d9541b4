package testenv

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/baokms/baokms/internal/testutil/prereq"
)

// SeaweedFSBinary returns the path of the S3 server, or reports a missing prerequisite.
func SeaweedFSBinary(t testing.TB) string {
	t.Helper()
	path := filepath.Join(Binaries(t).Root, "bin", "servers", "weed")
	if _, err := os.Stat(path); err != nil {
		prereq.Missing(t, "SeaweedFS is not installed; install micromamba and run `make servers`")
	}
	return path
}
