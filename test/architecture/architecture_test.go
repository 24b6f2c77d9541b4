// Package architecture tests the import rules in docs/design/overview.md.
package architecture

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/baokms/baokms/"

// goPackage is the output of `go list` for one package.
type goPackage struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Imports    []string
	Deps       []string
	Standard   bool
}

// listPackages returns the matching packages by import path, including their dependencies if deps
// is true. Imports of test files are ignored.
func listPackages(t *testing.T, deps bool, patterns ...string) map[string]goPackage {
	t.Helper()
	args := []string{"list", "-json=ImportPath,Dir,GoFiles,Imports,Deps,Standard"}
	if deps {
		args = append(args, "-deps")
	}
	cmd := exec.Command("go", append(args, patterns...)...)
	cmd.Dir = "../.."
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			t.Fatalf("go list: %s", exit.Stderr)
		}
		t.Fatal(err)
	}
	found := map[string]goPackage{}
	dec := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p goPackage
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		found[p.ImportPath] = p
	}
	if len(found) == 0 {
		t.Fatalf("no packages match %q", patterns)
	}
	return found
}

// isUnder reports whether path is one of roots or a package below one of them.
func isUnder(path string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return path == root || strings.HasPrefix(path, root+"/") })
}

// isTestCode reports whether path is a package of this module that only tests may import.
func isTestCode(path string) bool {
	return isUnder(path, module+"internal/testutil", module+"test") || strings.HasPrefix(path, module) && strings.HasSuffix(path, "test")
}

// assertNoDependency fails the test if p directly or indirectly imports a package under one of the
// forbidden paths.
func assertNoDependency(t *testing.T, p goPackage, forbidden ...string) {
	t.Helper()
	for _, dep := range p.Deps {
		if isUnder(dep, forbidden...) {
			t.Errorf("%s must not depend on %s", p.ImportPath, dep)
		}
	}
}

// The provider must be independent of the cluster that it protects.
func TestProviderLinksNoKubernetesClient(t *testing.T) {
	for _, p := range listPackages(t, false, "./cmd/provider", "./internal/provider/...") {
		assertNoDependency(t, p,
			"k8s.io/client-go", "k8s.io/api", "k8s.io/apimachinery", "k8s.io/apiserver",
			"sigs.k8s.io/controller-runtime", module+"internal/controller", module+"test",
			module+"internal/evidence", "modernc.org", "go.etcd.io", "github.com/jackc", "github.com/go-sql-driver",
		)
	}
}

// The daemon on a node contains neither a certificate authority nor an administrator's client.
func TestProviderLinksNoSetupCode(t *testing.T) {
	for _, p := range listPackages(t, false, "./cmd/provider", "./internal/provider/...") {
		assertNoDependency(t, p, module+"internal/setup", module+"internal/baoclient", openBaoAPI)
	}
}

// Everything that the demo links is compiled before a newcomer sees the first encrypted Secret.
func TestDemoLinksNoKubernetesClient(t *testing.T) {
	for _, p := range listPackages(t, false, "./hack/demo") {
		assertNoDependency(t, p, "k8s.io/client-go", "k8s.io/api", "k8s.io/apimachinery", "sigs.k8s.io/controller-runtime")
	}
}

func TestDaemonDoesNotImportCLIPackages(t *testing.T) {
	const cli = module + "internal/provider/cli"
	for path, p := range listPackages(t, false, "./internal/provider/...") {
		if !isUnder(path, cli) {
			assertNoDependency(t, p, cli)
		}
	}
}

func TestControllersDoNotImportProvider(t *testing.T) {
	for _, p := range listPackages(t, false, "./internal/controller/...", "./internal/reporter") {
		assertNoDependency(t, p, module+"internal/provider")
	}
}

// A command that cannot read the cluster or evaluate a plan cannot decide what is safe.
func TestCommandsImportNoKubernetesClientOrDecisionLogic(t *testing.T) {
	for path, p := range listPackages(t, false, "./cmd/...") {
		for _, imported := range p.Imports {
			if isUnder(imported,
				"sigs.k8s.io/controller-runtime/pkg/client", "k8s.io/client-go/kubernetes", "k8s.io/client-go/dynamic",
				module+"internal/controller/kmsrotationplan/assess", module+"internal/controller/openbaocluster/decide",
			) {
				t.Errorf("%s must not import %s; move that code to a package under internal/", path, imported)
			}
		}
	}
}

func TestControllersDoNotImportPlanClient(t *testing.T) {
	for _, p := range listPackages(t, false, "./internal/controller/...", "./internal/reporter") {
		assertNoDependency(t, p, module+"internal/planclient")
	}
}

// Packages return typed errors, and the commands map them to exit codes.
func TestOnlyCommandsChooseExitCodes(t *testing.T) {
	for path, p := range listPackages(t, false, "./internal/...") {
		if !isTestCode(path) {
			assertNoDependency(t, p, module+"internal/cli")
		}
	}
}

// Other modules must be able to construct every API type.
func TestAPIDoesNotImportInternalPackages(t *testing.T) {
	for _, p := range listPackages(t, false, "./api/...") {
		assertNoDependency(t, p, module+"internal")
	}
}

// The provider links these packages.
func TestSharedAPIsDoNotImportKubernetes(t *testing.T) {
	for _, p := range listPackages(t, false, "./api/report/...", "./api/retirement", "./internal/planfile") {
		assertNoDependency(t, p, "k8s.io", "sigs.k8s.io")
	}
}

func TestBinariesLinkNoTestCode(t *testing.T) {
	for path, p := range listPackages(t, false, "./cmd/...") {
		for _, dep := range p.Deps {
			if isTestCode(dep) {
				t.Errorf("%s links the test package %s", path, dep)
			}
		}
	}
}

// Both binaries link internal/cli, so it must not add the dependencies of one to the other.
func TestSharedCLIDependencies(t *testing.T) {
	allowed := []string{module + "api/report", module + "internal/cli", module + "internal/text", module + "internal/version"}
	for path := range listPackages(t, true, "./internal/cli") {
		if strings.HasPrefix(path, module) && !slices.Contains(allowed, path) || strings.Contains(path, "k8s.io/") {
			t.Errorf("internal/cli must not depend on %s", path)
		}
	}
}

// impurePackages are standard library packages that provide I/O, randomness or concurrency.
var impurePackages = []string{
	"os", "net", "net/http", "io/ioutil", "log", "log/slog", "math/rand", "math/rand/v2", "crypto/rand", "sync", "context", "syscall",
}

// clockCall matches the functions of package time that read a clock or wait.
var clockCall = regexp.MustCompile(`\btime\.(Now|Since|Until|Sleep|After|AfterFunc|Tick|NewTimer|NewTicker)\b`)

// Pure packages import only each other and standard library packages that neither perform I/O nor
// read a clock.
func TestProviderDecisionLogicIsPure(t *testing.T) {
	pure := []string{module + "internal/identity", module + "internal/provider/registry", module + "internal/provider/problem"}
	all := listPackages(t, true, pure...)
	for _, path := range pure {
		for _, name := range all[path].GoFiles {
			source, err := os.ReadFile(filepath.Join(all[path].Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if call := clockCall.Find(source); call != nil {
				t.Errorf("%s must be pure, but %s uses %s", path, name, call)
			}
		}
		for _, imported := range all[path].Imports {
			if slices.Contains(impurePackages, imported) {
				t.Errorf("%s must be pure, but imports %s", path, imported)
			}
			if !all[imported].Standard && !slices.Contains(pure, imported) {
				t.Errorf("%s must be pure, but imports %s", path, imported)
			}
		}
	}
}

// A provider package may import only packages from lower layers. The lowest layer is listed first.
func TestProviderLayers(t *testing.T) {
	layers := [][]string{
		{"backoff", "cli/output", "fault", "problem"},
		{"expiry", "files", "registry", "tpm"},
		{"config", "openbao", "status", "store"},
		{"auth", "transit"},
		{"backend", "kms", "observe", "watch"},
		{"cli/benchmark", "cli/doctor", "cli/tpmrequest", "serve"},
		{"cli/retire"},
	}
	layerOf := map[string]int{}
	for i, names := range layers {
		for _, name := range names {
			layerOf[module+"internal/provider/"+name] = i
		}
	}
	for path, p := range listPackages(t, false, "./internal/provider/...") {
		ownLayer, known := layerOf[path]
		if isTestCode(path) {
			continue
		}
		if !known {
			t.Errorf("%s has no layer; add it to this test", path)
			continue
		}
		for _, imported := range p.Imports {
			if layer, ok := layerOf[imported]; ok && layer >= ownLayer {
				t.Errorf("%s imports %s, which is not in a lower layer", path, imported)
			}
		}
	}
}

// Package kms reaches OpenBao only through interfaces that it declares.
func TestKMSServiceDoesNotImportBackend(t *testing.T) {
	const kms = module + "internal/provider/kms"
	for _, imported := range listPackages(t, false, kms)[kms].Imports {
		for _, backend := range []string{"transit", "auth", "openbao", "watch", "store"} {
			if imported == module+"internal/provider/"+backend {
				t.Errorf("kms must not import %s", imported)
			}
		}
	}
}

// These packages receive the current time as a value, so they may import package time for its
// types.
func TestControllerDecisionLogicIsPure(t *testing.T) {
	for path, p := range listPackages(t, false,
		"./internal/controller/kmsrotationplan/assess", "./internal/apiserver/metrics", "./internal/health",
		"./internal/controller/openbaocluster/decide", "./internal/controller/openbaocluster/render",
	) {
		for _, imported := range p.Imports {
			if slices.Contains(impurePackages, imported) {
				t.Errorf("%s must be pure, but imports %s", path, imported)
			}
		}
		assertNoDependency(t, p, "k8s.io/client-go")
	}
}

// An oracle that shared the product's decisions would share its mistakes.
func TestRobustnessTestImportsNoProductCode(t *testing.T) {
	for path, p := range listPackages(t, false, "./test/framework/robustness") {
		for _, imported := range p.Imports {
			if strings.HasPrefix(imported, module) && !isTestCode(imported) {
				t.Errorf("%s must not import %s; run the binaries instead", path, imported)
			}
		}
	}
}
