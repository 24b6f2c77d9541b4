package architecture

import (
	"go/build/constraint"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// tierRoots are the directories whose tests the Makefile runs. A name that ends in "/*" includes only
// the direct subdirectories.
var tierRoots = []string{
	"api", "cmd", "internal", "hack/servers", "test/architecture", "test/integration", "test/conformance", "test/framework",
	"test/e2e/*", "test/packaging", "hack/release", "hack/demo", "hack/bench",
	"test/nightly/*",
}

// platformTags are the build tags that a test file may require.
var platformTags = []string{"linux", "darwin", "unix"}

func isInTier(dir string) bool {
	return slices.ContainsFunc(tierRoots, func(root string) bool {
		matches, _ := path.Match(root, dir)
		return matches || isUnder(dir, root)
	})
}

// A test that is outside these directories, or behind a build tag, would never run.
func TestDirectoriesSelectTiers(t *testing.T) {
	repository := os.DirFS("../..")
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && slices.Contains([]string{".git", "bin", "dist"}, name) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		if !isInTier(path.Dir(name)) {
			t.Errorf("no make target runs %s; move it to a directory in docs/design/testing.md", name)
		}
		source, err := fs.ReadFile(repository, name)
		for line := range strings.Lines(string(source)) {
			if expression, err := constraint.Parse(line); err == nil {
				expression.Eval(func(tag string) bool {
					if !slices.Contains(platformTags, tag) {
						t.Errorf("%s has the build tag %s; move it to the directory of its tier instead", name, tag)
					}
					return true
				})
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
