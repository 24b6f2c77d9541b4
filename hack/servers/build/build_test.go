package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// If the fingerprint omitted an input, tests would silently run against a stale binary.
func TestFingerprintCoversBuildInputs(t *testing.T) {
	t.Chdir(t.TempDir())
	p := component{name: "p", source: "module/p"}
	write := func(name, content string) {
		t.Helper()
		path := filepath.Join("hack", "servers", "module", name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	fingerprint := func(toolchain string) string {
		t.Helper()
		got, err := p.fingerprint(toolchain)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	for _, name := range []string{"go.mod", "go.sum", "p/main.go"} {
		write(name, "")
	}
	last := fingerprint("go1 linux")
	if fingerprint("go2 linux") == last {
		t.Error("changing the Go version did not change the fingerprint")
	}
	for _, name := range []string{"go.mod", "go.sum", "p/main.go", "p/new.go"} {
		write(name, "changed")
		got := fingerprint("go1 linux")
		if got == last {
			t.Errorf("changing %s did not change the fingerprint", name)
		}
		last = got
	}
}

func TestKubeVersionMatchesGoMod(t *testing.T) {
	content, err := os.ReadFile("../kubernetes/go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(content), "k8s.io/kubernetes v"+kubeVersion+"\n") {
		t.Errorf("go.mod does not require k8s.io/kubernetes v%s", kubeVersion)
	}
}

// If the modules required different versions of a common dependency, a cold build would compile
// most Kubernetes packages twice, which takes several minutes.
func TestModulesUseSameDependencyVersions(t *testing.T) {
	line := regexp.MustCompile(`(?m)^\t((?:k8s\.io|golang\.org|google\.golang\.org|github\.com/prometheus)/\S+) (v\S+)`)
	versions := map[string]string{}
	for _, module := range []string{
		"../../..", "../kubernetes", "../kube-router", "../seal-plugin", "../../../test/packaging", "../../release",
	} {
		content, err := os.ReadFile(filepath.Join(module, "go.mod"))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range line.FindAllStringSubmatch(string(content), -1) {
			path, version := m[1], m[2]
			if version == "v0.0.0" || path == "golang.org/x/mod" || path == "golang.org/x/tools" {
				continue // overridden by a replace directive, or rarely imported
			}
			if previous := versions[path]; previous != "" && previous != version {
				t.Errorf("%s/go.mod has %s %s, another module has %s", module, path, version, previous)
			}
			versions[path] = version
		}
	}
}
