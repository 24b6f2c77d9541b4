package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/prereq"
)

// baselineCommit is the version that upgrade tests start from until a release is tagged.
const baselineCommit = "55a5a01ff05f22d21934cf9518f7016ab988c595"

// PreviousRelease extracts the source of the newest release tag before HEAD into a temporary
// directory and returns its path. Run `make build` there to obtain the binaries. A shallow clone is
// reported as a missing prerequisite.
func PreviousRelease(t testing.TB) string {
	t.Helper()
	root := Binaries(t).Root
	release := baselineCommit
	describe := exec.CommandContext(t.Context(), "git", "-C", root, "describe", "--tags", "--abbrev=0", "--match=v*", "HEAD^")
	if tag, err := describe.Output(); err == nil {
		release = strings.TrimSpace(string(tag))
	}
	dir := Dir(t)
	archive := filepath.Join(dir, "release.tar")
	export := exec.CommandContext(t.Context(), "git", "-C", root, "archive", "--output", archive, release)
	if output, err := export.CombinedOutput(); err != nil {
		prereq.Missing(t, "the previous release %s is not in this clone; run `git fetch --unshallow --tags`: %s", release, output)
	}
	if output, err := exec.CommandContext(t.Context(), "tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("unpacking %s: %v\n%s", release, err, output)
	}
	if err := os.Remove(archive); err != nil {
		t.Fatal(err)
	}
	return dir
}
