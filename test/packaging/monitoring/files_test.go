package monitoring

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

// root is the relative path of the repository root.
const root = "../../.."

// assets identifies the alerting rules and dashboard of one component.
type assets struct {
	rules     string // base name in deploy/prometheus
	dashboard string // base name in deploy/grafana, or empty
}

var (
	providerAssets = assets{"alerts", "baokms"}
	planAssets     = assets{"plan-alerts", "baokms-plans"}
	openBaoAssets  = assets{"openbao-alerts", ""}
	allAssets      = []assets{providerAssets, planAssets, openBaoAssets}
)

func repoPath(t testing.TB, elem ...string) string {
	t.Helper()
	absolute, err := filepath.Abs(filepath.Join(append([]string{root}, elem...)...))
	if err != nil {
		t.Fatal(err)
	}
	return absolute
}

func readRepoFile(t testing.TB, elem ...string) string {
	t.Helper()
	text, err := os.ReadFile(repoPath(t, elem...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// findTool locates promtool or prometheus. Like `make tools`, it prefers PATH if both are installed
// and otherwise uses bin/tools.
func findTool(t testing.TB, name string) string {
	t.Helper()
	_, promtool := exec.LookPath("promtool")
	_, prometheus := exec.LookPath("prometheus")
	if promtool == nil && prometheus == nil {
		return name
	}
	file := repoPath(t, "bin", "tools", name)
	if _, err := os.Stat(file); err != nil {
		prereq.Missing(t, "%s is not installed; run `make tools`", name)
	}
	return file
}

type alert struct {
	Alert       string            `json:"alert"`
	Expr        string            `json:"expr"`
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
}

func (component assets) loadAlerts(t testing.TB) []alert {
	t.Helper()
	var file struct {
		Groups []struct {
			Rules []alert `json:"rules"`
		} `json:"groups"`
	}
	if err := yaml.Unmarshal([]byte(readRepoFile(t, "deploy", "prometheus", component.rules+".yaml")), &file); err != nil {
		t.Fatal(err)
	}
	var all []alert
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

func TestEveryAlertHasItsOwnRunbook(t *testing.T) {
	index := readRepoFile(t, "docs/runbooks/README.md")
	expectedFiles := map[string]bool{"README.md": true}
	for _, component := range allAssets {
		for _, a := range component.loadAlerts(t) {
			file, severity := a.Alert+".md", a.Labels["severity"]
			expectedFiles[file] = true
			wantURL := "https://github.com/baokms/baokms/blob/main/docs/runbooks/" + file
			if got := a.Annotations["runbook_url"]; got != wantURL {
				t.Errorf("%s: runbook_url = %q, want %q", a.Alert, got, wantURL)
			}
			runbook := readRepoFile(t, "docs/runbooks", file)
			for _, line := range []string{"# " + a.Alert, "Severity: **" + severity + "**", "## Impact", "## Diagnosis", "## Mitigation"} {
				if !strings.Contains(runbook, line+"\n") {
					t.Errorf("%s does not contain the line %q", file, line)
				}
			}
			if !strings.Contains(index, "("+file+") | "+severity+" |") {
				t.Errorf("the runbook index does not list %s as %s", a.Alert, severity)
			}
		}
	}
	entries, err := os.ReadDir(repoPath(t, "docs/runbooks"))
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		if !expectedFiles[entry.Name()] {
			t.Errorf("the runbook %s has no alert", entry.Name())
		}
	}
}

// The rules must pass promtool's checks and unit tests. Each alert needs a test in which it fires.
func TestAlertingRules(t *testing.T) {
	for _, component := range allAssets {
		t.Run(component.rules, func(t *testing.T) {
			for _, args := range [][]string{
				{"check", "rules", "--lint=all", "--lint-fatal", component.rules + ".yaml"},
				{"test", "rules", component.rules + "_test.yaml"},
			} {
				cmd := exec.CommandContext(t.Context(), findTool(t, "promtool"), args...)
				cmd.Dir = repoPath(t, "deploy", "prometheus")
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("promtool %q: %v\n%s", args, err, out)
				}
			}
			tests := readRepoFile(t, "deploy", "prometheus", component.rules+"_test.yaml")
			for _, a := range component.loadAlerts(t) {
				if !expectsFiring(tests, a.Alert) {
					t.Errorf("no rule test expects %s to fire", a.Alert)
				}
			}
		})
	}
}

// expectsFiring reports whether a promtool test file expects the alert as an ALERTS sample or in
// exp_alerts.
func expectsFiring(tests, name string) bool {
	// The trailing comma matches expected samples, which have more labels, but not queries.
	return strings.Contains(tests, `ALERTS{alertname="`+name+`",alertstate="firing",`) ||
		regexp.MustCompile(`alertname: `+name+`\s+eval_time: \w+\s+exp_alerts:\s+- exp_labels`).MatchString(tests)
}

// panel is a panel's title and its queries.
type panel struct {
	Title   string `json:"title"`
	Targets []struct {
		Expr       string            `json:"expr"`
		Datasource map[string]string `json:"datasource"`
	} `json:"targets"`
}

func (component assets) loadPanels(t testing.TB) []panel {
	t.Helper()
	var d struct {
		Panels []panel `json:"panels"`
	}
	if component.dashboard == "" {
		return nil
	}
	if err := json.Unmarshal([]byte(readRepoFile(t, "deploy", "grafana", component.dashboard+".json")), &d); err != nil {
		t.Fatal(err)
	}
	return d.Panels
}

// metricSelector matches a baokms metric name and its optional label matchers.
var metricSelector = regexp.MustCompile(`\b(openbao_kms|baokms)_\w+(\{[^}]*\})?`)

// Every query must use the datasource and cluster variables. The files are Grafana exports with
// sorted keys, which keeps diffs small. Run with -update to sort them.
func TestDashboards(t *testing.T) {
	for _, component := range []assets{providerAssets, planAssets} {
		t.Run(component.dashboard, func(t *testing.T) {
			for _, p := range component.loadPanels(t) {
				for _, q := range p.Targets {
					if q.Datasource["uid"] != "${datasource}" {
						t.Errorf("%s: datasource = %v, want the datasource variable", p.Title, q.Datasource)
					}
					for _, s := range metricSelector.FindAllString(q.Expr, -1) {
						if !strings.Contains(s, `cluster=~"$cluster"`) {
							t.Errorf("%s: %s does not filter by cluster", p.Title, s)
						}
					}
				}
			}
			file := filepath.Join("deploy", "grafana", component.dashboard+".json")
			goldentest.Check(t, repoPath(t, file), normalizeJSON(t, readRepoFile(t, file)))
		})
	}
}

// normalizeJSON returns document with sorted keys and consistent indentation.
func normalizeJSON(t *testing.T, document string) string {
	t.Helper()
	var tree any
	in := json.NewDecoder(strings.NewReader(document))
	in.UseNumber()
	if err := in.Decode(&tree); err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	out := json.NewEncoder(&b)
	out.SetEscapeHTML(false)
	out.SetIndent("", "  ")
	if err := out.Encode(tree); err != nil {
		t.Fatal(err)
	}
	return b.String()
}
