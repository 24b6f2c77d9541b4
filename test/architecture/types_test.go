package architecture

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// compiledPackage is the output of `go list -export` for one package.
type compiledPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

// typeChecker resolves the names in source files, so that rules recognize methods, fields and
// renamed imports.
type typeChecker struct {
	fset     *token.FileSet
	packages map[string]compiledPackage
	importer types.Importer
}

// newTypeChecker compiles the given packages and their dependencies.
func newTypeChecker(t *testing.T, paths ...string) *typeChecker {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles"}, paths...)...)
	cmd.Dir, cmd.Stderr = "../..", t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	c := &typeChecker{fset: token.NewFileSet(), packages: map[string]compiledPackage{}}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p compiledPackage
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		c.packages[p.ImportPath] = p
	}
	c.importer = importer.ForCompiler(c.fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(c.packages[path].Export)
	})
	return c
}

// check parses and type-checks the package that consists of the given files.
func (c *typeChecker) check(t *testing.T, dir string, names ...string) ([]*ast.File, *types.Info) {
	t.Helper()
	var files []*ast.File
	for _, name := range names {
		file, err := parser.ParseFile(c.fset, filepath.Join(dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}, Types: map[ast.Expr]types.TypeAndValue{}}
	if _, err := (&types.Config{Importer: c.importer}).Check(dir, c.fset, files, info); err != nil {
		t.Fatal(err)
	}
	return files, info
}
