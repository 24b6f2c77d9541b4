package main

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/cli/clitest"
)

const repoRoot = "../../"

// The documentation pages that these tests compare with the code.
const (
	managerDoc = "docs/manager.md"
	openbaoDoc = "docs/openbao.md"
)

var crdsByPage = map[string][]string{
	managerDoc: {"crd/bases/kms.baokms.io_kmsrotationplans.yaml", "crd/bases/kms.baokms.io_kmsnodereports.yaml"},
	openbaoDoc: {"crd/openbao/kms.baokms.io_openbaoclusters.yaml"},
}

// readPage returns a page followed by the task guides in the directory of the same name.
func readPage(t *testing.T, page string) string {
	t.Helper()
	guides, err := filepath.Glob(repoRoot + strings.TrimSuffix(page, ".md") + "/*.md")
	if err != nil {
		t.Fatal(err)
	}
	text := readFile(t, page)
	for _, guide := range guides {
		text += readFile(t, strings.TrimPrefix(guide, repoRoot))
	}
	return text
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(repoRoot + path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// readSection returns the text below heading, up to the next heading of the same or a higher level.
func readSection(t *testing.T, page, heading string) string {
	t.Helper()
	_, rest, found := strings.Cut(readPage(t, page), "\n"+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q", page, heading)
	}
	level := strings.IndexByte(heading, ' ')
	if end := regexp.MustCompile(`(?m)^#{1,` + strconv.Itoa(level) + `} `).FindStringIndex(rest); end != nil {
		rest = rest[:end[0]]
	}
	return rest
}

// firstColumnCodes returns the code spans in the first column of a section's tables. It skips cells
// that contain other text.
func firstColumnCodes(section string) []string {
	var codes []string
	for _, m := range regexp.MustCompile("(?m)^\\| `([A-Za-z_]+(?:`, `[A-Za-z_]+)*)` \\|").FindAllStringSubmatch(section, -1) {
		codes = append(codes, strings.Split(m[1], "`, `")...)
	}
	return codes
}

// findConstants returns the values of the string constants in a package or file whose names match
// pattern.
func findConstants(t *testing.T, path, pattern string) []string {
	t.Helper()
	if !strings.HasSuffix(path, ".go") {
		path += "/*.go"
	}
	files, err := filepath.Glob(repoRoot + path)
	if err != nil {
		t.Fatal(err)
	}
	matches, values := regexp.MustCompile(pattern), []string{}
	for _, f := range files {
		if strings.HasSuffix(f, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), f, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Names) == 1 && len(spec.Values) == 1 && matches.MatchString(spec.Names[0].Name) {
				if v, ok := spec.Values[0].(*ast.BasicLit); ok && v.Kind == token.STRING {
					value, err := strconv.Unquote(v.Value)
					if err != nil {
						t.Fatal(err)
					}
					values = append(values, value)
				}
			}
			return true
		})
	}
	if len(values) < 2 {
		t.Fatalf("%s: found only %q for pattern %s, want at least 2 constants", path, values, pattern)
	}
	return values
}

// assertDocumented checks that both lists contain the same elements, in any order.
func assertDocumented(t *testing.T, description string, documented, defined []string) {
	t.Helper()
	slices.Sort(documented)
	slices.Sort(defined)
	if !slices.Equal(documented, defined) {
		t.Errorf("%s: documented\n%q\nbut the code defines\n%q", description, documented, defined)
	}
}

func TestDocsListEachReasonOnce(t *testing.T) {
	conditions := readSection(t, managerDoc, "### Plan reasons")
	assertDocumented(t, "reasons of conditions", firstColumnCodes(conditions),
		findConstants(t, "internal/controller/kmsrotationplan/assess", "^Reason"))
	assertDocumented(t, "reasons of a node", firstColumnCodes(readSection(t, managerDoc, "### Node reasons")),
		findConstants(t, "internal/controller/kmsrotationplan/assess", "^Node(Report|Provider)"))
	reports := readSection(t, managerDoc, "### Report reasons")
	assertDocumented(t, "reasons of ProviderReachable", firstColumnCodes(reports), findConstants(t, "internal/reporter", "^reason"))
	assertDocumented(t, "reasons of APIServerReadable",
		firstColumnCodes(readSection(t, managerDoc, "### API server metrics reasons")),
		findConstants(t, "internal/reporter", "^metrics[A-Z]"))
	assertDocumented(t, "reasons of APIServerEncrypting",
		firstColumnCodes(readSection(t, managerDoc, "### API server encryption reasons")),
		findConstants(t, "internal/reporter", "^encryption[A-Z]"))
	for _, problem := range findConstants(t, "internal/reporter", "^problem[A-Z]") {
		if !strings.Contains(reports, "`"+problem+"`") {
			t.Errorf("problem reason %s is not documented", problem)
		}
	}
	states, reasons, _ := strings.Cut(readSection(t, "docs/openbao/troubleshoot.md", "## Conditions and reasons"), "\n| Reason |")
	assertDocumented(t, "conditions of an OpenBaoCluster", firstColumnCodes(states),
		append(findConstants(t, "api/v1alpha1/openbaocluster_status_types.go", "^Condition"),
			v1alpha1.ConditionReady))
	assertDocumented(t, "reasons of an OpenBaoCluster", firstColumnCodes(reasons),
		findConstants(t, "internal/controller/openbaocluster", "^reason"))
}

// loadCRDs returns the CRDs that a page documents, by short name.
func loadCRDs(t *testing.T, page string) map[string]*apiextensionsv1.CustomResourceDefinition {
	t.Helper()
	all := map[string]*apiextensionsv1.CustomResourceDefinition{}
	for _, file := range crdsByPage[page] {
		crd := &apiextensionsv1.CustomResourceDefinition{}
		if err := yaml.UnmarshalStrict([]byte(readFile(t, "config/"+file)), crd); err != nil {
			t.Fatal(err)
		}
		all[crd.Spec.Names.ShortNames[0]] = crd
	}
	return all
}

func TestDocsMatchPrinterColumns(t *testing.T) {
	for page := range crdsByPage {
		for name, crd := range loadCRDs(t, page) {
			want := []string{"NAME"}
			for _, c := range crd.Spec.Versions[0].AdditionalPrinterColumns {
				if c.Priority == 0 {
					want = append(want, strings.ToUpper(c.Name))
				}
			}
			found := 0
			for line := range strings.Lines(readPage(t, page)) {
				head := strings.Fields(line)
				if len(head) < 2 || head[0] != "NAME" || head[1] != want[1] {
					continue
				}
				found++
				if !slices.Equal(head, want) {
					t.Errorf("%s: documented columns = %q, want %q", name, head, want)
				}
			}
			if found == 0 {
				t.Errorf("the documentation has no kubectl output for %s with column %s", name, want[1])
			}
		}
	}
}

func TestDocsListConditionsAndPhases(t *testing.T) {
	schema := loadCRDs(t, managerDoc)["krp"].Spec.Versions[0].Schema.OpenAPIV3Schema.Properties["status"]
	var phases []string
	for _, v := range schema.Properties["phase"].Enum {
		phases = append(phases, strings.Trim(string(v.Raw), `"`))
	}
	assertDocumented(t, "phases", firstColumnCodes(readSection(t, managerDoc, "### Phases")), phases)
	all, _, _ := strings.Cut(readSection(t, managerDoc, "## Conditions and reasons"), "\n### ")
	defined := append(findConstants(t, "api/v1alpha1/kmsrotationplan_status_types.go", "^Condition"), v1alpha1.ConditionRewritten)
	assertDocumented(t, "conditions", firstColumnCodes(all), defined)
	assertDocumented(t, "values of --require", slices.Clone(planConditions), defined)
}

func TestDocumentedFieldsExist(t *testing.T) {
	for page, minFields := range map[string]int{managerDoc: 10, openbaoDoc: 1} {
		crds, found := loadCRDs(t, page), 0
		for _, m := range regexp.MustCompile("`((?:spec|status)(?:\\.[A-Za-z]+(?:\\[\\])?)+)`").FindAllStringSubmatch(readPage(t, page), -1) {
			found++
			ok := false
			for _, crd := range crds {
				ok = ok || hasField(*crd.Spec.Versions[0].Schema.OpenAPIV3Schema, strings.Split(strings.ReplaceAll(m[1], "[]", ""), "."))
			}
			if !ok {
				t.Errorf("%s: no CRD has the field %s", page, m[1])
			}
		}
		if found < minFields {
			t.Errorf("%s: only %d fields were found", page, found)
		}
	}
}

func hasField(s apiextensionsv1.JSONSchemaProps, path []string) bool {
	if len(path) == 0 {
		return true
	}
	if s.Items != nil {
		s = *s.Items.Schema
	}
	next, ok := s.Properties[path[0]]
	return ok && hasField(next, path[1:])
}

func TestDocumentedPlansDecodeStrictly(t *testing.T) {
	found := 0
	for _, m := range regexp.MustCompile("(?s)( *)```yaml\n(.*?)```").FindAllStringSubmatch(readFile(t, managerDoc), -1) {
		if !strings.Contains(m[2], "kind: KMSRotationPlan") {
			continue
		}
		found++
		plan := &v1alpha1.KMSRotationPlan{}
		text := strings.ReplaceAll("\n"+m[2], "\n"+m[1], "\n")
		if err := yaml.UnmarshalStrict([]byte(text), plan); err != nil {
			t.Errorf("%v in\n%s", err, text)
		} else if plan.Spec.ProviderName == "" {
			t.Errorf("the plan is empty:\n%s", text)
		}
	}
	if found < 2 {
		t.Errorf("only %d plans were found", found)
	}
}

func TestDocsListAllMetrics(t *testing.T) {
	for page, source := range map[string]string{managerDoc: "kmsrotationplan", openbaoDoc: "openbaocluster"} {
		names := func(file string) []string {
			all := map[string]bool{}
			for _, name := range regexp.MustCompile(`\bbaokms_(manager|openbao)_[a-z_]+`).FindAllString(readFile(t, file), -1) {
				all[name] = true
			}
			return slices.Collect(maps.Keys(all))
		}
		assertDocumented(t, "metrics", names(page), names("internal/controller/"+source+"/metrics.go"))
	}
}

func TestDocumentedCommandLinesAreValid(t *testing.T) {
	pages, err := filepath.Glob(repoRoot + "docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, isPlugin := range []bool{false, true} {
		found := 0
		for _, page := range append(pages, repoRoot+"README.md") {
			found += clitest.CheckDocument(t, page, func(stdout *bytes.Buffer) *cobra.Command {
				return (&app{stdout: stdout, stderr: io.Discard, getenv: func(string) string { return "" }, isPlugin: isPlugin}).rootCommand()
			})
		}
		if found < 3 {
			t.Errorf("plugin %t: found %d command lines, want at least 3", isPlugin, found)
		}
	}
}

func TestDocLinksResolve(t *testing.T) {
	pages, err := filepath.Glob(repoRoot + "docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	topLevel, err := filepath.Glob(repoRoot + "*.md")
	if err != nil {
		t.Fatal(err)
	}
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	for _, page := range append(pages, topLevel...) {
		b, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllStringSubmatch(string(b), -1) {
			target, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(target, "://") {
				continue
			}
			file := page
			if target != "" {
				file = filepath.Join(filepath.Dir(page), target)
			}
			if _, err := os.Stat(file); err != nil {
				t.Errorf("%s links to %s, which does not exist", page, m[1])
				continue
			}
			if anchor != "" && !slices.Contains(headingAnchors(t, file), anchor) {
				t.Errorf("%s links to %s, but the heading does not exist", page, m[1])
			}
		}
	}
}

// headingAnchors returns the link anchors of a page's headings.
func headingAnchors(t *testing.T, page string) []string {
	t.Helper()
	b, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(string(b), -1) {
		kept := regexp.MustCompile(`[^a-z0-9 _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		all = append(all, strings.ReplaceAll(kept, " ", "-"))
	}
	return all
}
