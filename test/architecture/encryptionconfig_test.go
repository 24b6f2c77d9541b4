package architecture

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

const encryptionConfigDir = "internal/apiserver/encryptionconfig"

// Both binaries link these packages.
func TestAPIServerPackagesDoNotImportKubernetes(t *testing.T) {
	for _, p := range listPackages(t, false, "./"+encryptionConfigDir+"/...", "./internal/apiserver/metrics/...") {
		assertNoDependency(t, p, "k8s.io", "sigs.k8s.io")
	}
}

func TestOnlyOnePackageParsesEncryptionConfiguration(t *testing.T) {
	isParserFound := false
	for _, finding := range findEncryptionConfigParsers(t, os.DirFS("../..")) {
		if strings.HasPrefix(finding, encryptionConfigDir+"/") {
			isParserFound = true
		} else {
			t.Errorf("%s; use %s to read an EncryptionConfiguration", finding, encryptionConfigDir)
		}
	}
	if !isParserFound {
		t.Errorf("the search did not find the parser in %s", encryptionConfigDir)
	}
}

func TestEncryptionConfigParsersAreDetected(t *testing.T) {
	const parserSource = "type rule struct { List []any `yaml:\"providers\"` }"
	for _, c := range []struct {
		name, file, source string
		isParser           bool
	}{
		{"YAML tag", "internal/a/a.go", parserSource, true},
		{"JSON tag", "cmd/a/a.go", "type entry struct { Local any `json:\"aescbc,omitempty\"` }", true},
		{"field without a tag", "hack/a/a.go", "var entry struct { Secretbox *struct{} }", true},
		{"rule without tags", "internal/a/a.go", "type rule struct { Resources []string; Providers []entry }", true},
		{"map key", "internal/a/a.go", `var list = rule["providers"]`, true},
		{"field path", "internal/a/a.go", `var list, _, _ = unstructured.NestedSlice(rule, "providers")`, true},
		{"Kubernetes' types", "internal/a/a.go", `import v1 "k8s.io/apiserver/pkg/apis/apiserver/v1"`, true},
		{"Kubernetes' loader", "internal/a/a.go", `import "k8s.io/apiserver/pkg/server/options/encryptionconfig"`, true},
		{"test file", "internal/a/a_test.go", parserSource, false},
		{"test package", "test/framework/a.go", parserSource, false},
		{"unrelated struct", "internal/a/a.go", "type fleet struct { Providers int }", false},
		{"prefix of a stored value", "internal/a/a.go", `var prefixes = []string{"aescbc", "k8s:enc:secretbox:v1:"}`, false},
	} {
		files := fstest.MapFS{c.file: {Data: []byte("package a\n" + c.source)}}
		if findings := findEncryptionConfigParsers(t, files); len(findings) > 0 != c.isParser {
			t.Errorf("%s: findings = %q, want a finding: %v", c.name, findings, c.isParser)
		}
	}
}

// findEncryptionConfigParsers returns "FILE:LINE: REASON" for each sign of a parser outside test
// code. It reads the files instead of listing packages, to include all build tags and modules.
func findEncryptionConfigParsers(t *testing.T, root fs.FS) (findings []string) {
	t.Helper()
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && (name == "bin" || strings.HasPrefix(entry.Name(), ".") || isTestCode(module+name)):
			return fs.SkipDir
		case name == "hack/servers/kubernetes": // This module builds the API server itself.
			return fs.SkipDir
		case path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if reason := describeEncryptionConfigUse(node); reason != "" {
				findings = append(findings, fmt.Sprintf("%s:%d: %s", name, positions.Position(node.Pos()).Line, reason))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return findings
}

var (
	// localKeyFields are field names that occur in no other format.
	localKeyFields     = []string{"aescbc", "aesgcm", "secretbox"}
	encryptionFieldTag = regexp.MustCompile(`(json|yaml|mapstructure):"(providers|aescbc|aesgcm|secretbox|cachesize)[",]`)
)

// describeEncryptionConfigUse returns how node depends on the file format, or "" if it does not.
func describeEncryptionConfigUse(node ast.Node) string {
	switch node := node.(type) {
	case *ast.ImportSpec:
		imported, _ := strconv.Unquote(node.Path.Value)
		if isUnder(imported, "k8s.io/apiserver/pkg/apis/apiserver", "k8s.io/apiserver/pkg/server/options/encryptionconfig") {
			return "imports " + imported
		}
	case *ast.StructType:
		// Decoders also match fields without a tag, by name.
		names := map[string]bool{}
		for _, field := range node.Fields.List {
			if field.Tag != nil && encryptionFieldTag.MatchString(field.Tag.Value) {
				return "has the struct tag " + field.Tag.Value
			}
			for _, name := range field.Names {
				names[strings.ToLower(name.Name)] = name.IsExported()
			}
		}
		if names["resources"] && names["providers"] || slices.ContainsFunc(localKeyFields, func(name string) bool { return names[name] }) {
			return "declares a struct with the format's fields"
		}
	case *ast.BasicLit:
		// Every path to a provider passes through this key.
		if text, _ := strconv.Unquote(node.Value); text == "providers" {
			return `uses the key "providers"`
		}
	}
	return ""
}
