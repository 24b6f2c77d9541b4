package architecture

import (
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

const openBaoAPI = "github.com/openbao/openbao/api/v2"

// findConstructors returns the position and name of each use of a constructor in the package that
// consists of the given files.
func (c *typeChecker) findConstructors(t *testing.T, dir string, names ...string) []string {
	t.Helper()
	_, info := c.check(t, dir, names...)
	var found []string
	for identifier, object := range info.Uses {
		if isClientConstructor(object) {
			found = append(found, c.fset.Position(identifier.Pos()).String()+": "+object.Name())
		}
	}
	slices.Sort(found)
	return found
}

// isClientConstructor reports whether object is a function or method of the api package that
// returns a client or its configuration.
func isClientConstructor(object types.Object) bool {
	function, ok := object.(*types.Func)
	if !ok || function.Pkg() == nil || function.Pkg().Path() != openBaoAPI {
		return false
	}
	// The results of these methods share the receiver's configuration.
	if slices.Contains([]string{"WithNamespace", "WithRequestCallbacks", "WithResponseCallbacks"}, function.Name()) {
		return false
	}
	for result := range function.Signature().Results().Variables() {
		if name := result.Type().String(); name == "*"+openBaoAPI+".Client" || name == "*"+openBaoAPI+".Config" {
			return true
		}
	}
	return false
}

// Any other client would follow redirects or read the environment.
func TestOnlyBaoClientConstructsOpenBaoClients(t *testing.T) {
	var paths []string
	for path, p := range listPackages(t, false, "./...") {
		if slices.Contains(p.Deps, openBaoAPI) && !isTestCode(path) {
			paths = append(paths, path)
		}
	}
	const owner = module + "internal/baoclient"
	if !slices.Contains(paths, owner) {
		t.Fatalf("%s does not import %s; update this test", owner, openBaoAPI)
	}
	checker := newTypeChecker(t, paths...)
	for _, path := range paths {
		p := checker.packages[path]
		if found := checker.findConstructors(t, p.Dir, p.GoFiles...); path != owner && len(found) > 0 {
			t.Errorf("%s must get its OpenBao clients from internal/baoclient, but uses %q", path, found)
		}
	}
}

func TestClientCheckerDetectsConstructors(t *testing.T) {
	checker := newTypeChecker(t, openBaoAPI)
	for name, c := range map[string]struct {
		importName, code string
		want             int
	}{
		"NewClient":          {"", `var _, _ = api.NewClient(&api.Config{})`, 1},
		"renamed import":     {"bao", `var _, _ = bao.NewClient(bao.DefaultConfig())`, 2},
		"dot import":         {".", `var _, _ = NewClient(NewConfig())`, 2},
		"function value":     {"", `var connect = api.NewClient`, 1},
		"Clone":              {"", `func f(c *api.Client) { c.Clone(); c.CloneWithHeaders(); c.CloneConfig() }`, 3},
		"embedded client":    {"", `func f(c struct{ *api.Client }) { c.WithInlineAuth("", nil) }`, 1},
		"use of a client":    {"", `func f(c *api.Client) { c.WithResponseCallbacks().Sys().Health() }`, 0},
		"Clone of a header":  {"", `func f(c *api.Client) { c.Headers().Clone() }`, 0},
		"local of same name": {"", `func NewClient() *api.Client { return NewClient() }`, 0},
	} {
		dir := t.TempDir()
		source := "package p\nimport " + c.importName + ` "` + openBaoAPI + "\"\n" + c.code + "\n"
		if err := os.WriteFile(filepath.Join(dir, "p.go"), []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		if found := checker.findConstructors(t, dir, "p.go"); len(found) != c.want {
			t.Errorf("%s: found %q, want %d constructors", name, found, c.want)
		}
	}
}
