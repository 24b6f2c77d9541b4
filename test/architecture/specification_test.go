package architecture

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
)

// listTests returns the names of the test functions in the given directories and below.
func listTests(t *testing.T, repository fs.FS, dirs ...string) map[string]bool {
	t.Helper()
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	tests := map[string]bool{}
	for _, dir := range dirs {
		must.Succeed(t, fs.WalkDir(repository, dir, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(repository, name)
			for _, match := range declaration.FindAllSubmatch(source, -1) {
				tests[string(match[1])] = true
			}
			return err
		}))
	}
	return tests
}

// A change that removes a difference also removes its test, and must then update the table.
func TestDifferencesFromSpecificationNameExistingTests(t *testing.T) {
	const page = "docs/design/specification.md"
	repository := os.DirFS("../..")
	tests := listTests(t, repository, "internal", "hack/bench", "test")
	text, err := fs.ReadFile(repository, page)
	must.Succeed(t, err)
	_, table, found := strings.Cut(string(text), "|---|\n")
	if !found {
		t.Fatalf("%s has no table", page)
	}
	testName := regexp.MustCompile("`(Test\\w+)`")
	for row := range strings.Lines(table) {
		if !strings.HasPrefix(row, "|") || strings.HasSuffix(row, "| | | |\n") {
			continue // text after the table, or the heading of a group
		}
		names := testName.FindAllStringSubmatch(row, -1)
		if len(names) == 0 {
			t.Errorf("a row of %s names no test: %s", page, row)
		}
		for _, name := range names {
			if !tests[name[1]] {
				t.Errorf("%s names %s, which does not exist", page, name[1])
			}
		}
	}
}
