package setup

import (
	"errors"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/must"
)

const handWrittenSettings = `# Owned by the platform team.

address: [https://bao-1:8200, https://bao-2:8200]
ca: company-ca.pem
namespace: team/project
key-lineage-id: 007
serve-report: false
for: static-pod
image: provider:v1
# The same on all hosts.
user-id: 980
nodes:
  - cp-1 # rack 4
`

// initFromSettings runs init without flags in a directory with handWrittenSettings.
func initFromSettings(t *testing.T) Options {
	t.Helper()
	o := rerunOptions(t.TempDir())
	writeFile(t, filepath.Join(o.Dir, settingsFile), handWrittenSettings)
	writeFile(t, filepath.Join(o.Dir, "company-ca.pem"), readFile(t, exampleCA))
	runInit(t, o)
	return o
}

func TestHandWrittenSettingsMoveToTheirHome(t *testing.T) {
	o := initFromSettings(t)
	runInit(t, rerunOptions(o.Dir, "cp-2"))
	b := readBundle(t, o.Dir, "cp-1")
	c, err := config.Parse(b.File(configFile).Content)
	must.Succeed(t, err)
	if len(c.OpenBao.Address) != 2 || c.OpenBao.Namespace != "team/project" || c.Transit.KeyIDScope.KeyLineageID != "007" ||
		c.Server.ReportSocketPath != "" || c.OpenBao.TLSServerName != "" {
		t.Errorf("the configuration differs from the settings:\n%s", b.File(configFile).Content)
	}
	if manifest := string(b.File(manifestFile).Content); !strings.Contains(manifest, "runAsUser: 980") {
		t.Errorf("the pod lacks the user ID:\n%s", manifest)
	}
	settings := readFile(t, filepath.Join(o.Dir, settingsFile))
	for text, want := range map[string]bool{
		"platform team": true, "# The same on all hosts.\nuser-id: 980": true, "cp-1 # rack 4": true, "cp-2": true,
		"bao-1": false, "team/project": false, "serve-report": false,
	} {
		if strings.Contains(settings, text) != want {
			t.Errorf("%s contains %q: %v, want %v\n%s", settingsFile, text, !want, want, settings)
		}
	}
}

func TestIneffectiveSettingsAreRejected(t *testing.T) {
	for name, c := range map[string]struct{ file, old, replacement, wantField string }{
		"misspelled key":       {settingsFile, "image:", "imgae:", "imgae in init.yaml"},
		"flag of one run":      {settingsFile, "image:", "dir: a\nimage:", "dir in init.yaml"},
		"fraction":             {settingsFile, "cert-days: 1825", "cert-days: 1.5", "cert-days in init.yaml"},
		"no value":             {settingsFile, "cert-days: 1825", "cert-days:", "cert-days in init.yaml"},
		"string for a list":    {settingsFile, "image:", "bound-cidrs: 192.0.2.1\nimage:", "bound-cidrs in init.yaml"},
		"repeated key":         {settingsFile, "image:", "image: a:1\nimage:", settingsFile},
		"second document":      {settingsFile, "image:", "---\nimage:", settingsFile},
		"invalid value":        {settingsFile, "provider:v1", "provider:latest", "image in init.yaml"},
		"value of config.yaml": {settingsFile, "image:", "metrics-address: ':1'\nimage:", "metrics-address in init.yaml"},
		"identity":             {settingsFile, "image:", "cluster-id: other\nimage:", "cluster-id in init.yaml"},
		"other auth method":    {settingsFile, "image:", "jwt-issuer: a\nimage:", "jwt-issuer in init.yaml"},
		"resources":            {settingsFile, "- secrets", "- configmaps", "resources in init.yaml"},
		"user ID":              {settingsFile, "user-id: 980", "user-id: 981", "user-id in init.yaml"},
		"damaged record":       {settingsFile, "fingerprint:", "print:", "recorded in init.yaml"},
		"configuration field":  {configFile, caPath, "/etc/ca.pem", "openbao.caCertFile in config.yaml"},
	} {
		t.Run(name, func(t *testing.T) {
			o := initFromSettings(t)
			path := filepath.Join(o.Dir, c.file)
			writeFile(t, path, strings.Replace(readFile(t, path), c.old, c.replacement, 1))
			before := readTree(t, o.Dir)
			_, err := initWithoutOpenBao(o)
			if e, ok := errors.AsType[*FlagError](err); !ok || len(e.Problems) != 1 || !strings.HasSuffix(e.Problems[0].Field, c.wantField) {
				t.Errorf("got %v, want one problem with %s", err, c.wantField)
			}
			if !maps.Equal(readTree(t, o.Dir), before) {
				t.Error("the rejected run changed files")
			}
		})
	}
}

func TestEditedSettingsKeepTheirFormatting(t *testing.T) {
	o := initFromSettings(t)
	path := filepath.Join(o.Dir, settingsFile)
	edited := strings.Replace(readFile(t, path), "image: provider:v1", "\nimage:    provider:v2", 1)
	writeFile(t, path, edited)
	runInit(t, o)
	if readFile(t, path) != edited || !strings.Contains(string(readBundle(t, o.Dir, "cp-1").File(manifestFile).Content), "provider:v2") {
		t.Errorf("the edit was ignored or reformatted:\n%s", readFile(t, path))
	}
}

// The reference has one row for each key, with its flag and its place after the first run.
func TestSettingsReferenceIsComplete(t *testing.T) {
	var documented, want []string
	page := readFile(t, "../../docs/reference/init.md")
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\| (Yes|No) \\|.*\\| `(\\S+)`[^|]* \\|$").FindAllStringSubmatch(page, -1) {
		documented = append(documented, strings.Join(row[1:], " "))
	}
	o := Defaults()
	for _, f := range slices.DeleteFunc(o.options(), func(f Option) bool { return f.perRun }) {
		hasFlag, home := "No", f.field
		if f.label == "--"+f.Name {
			hasFlag = "Yes"
		}
		if home == "" {
			home = settingsFile
		}
		want = append(want, f.Name+" "+hasFlag+" "+home)
	}
	if !slices.Equal(documented, want) {
		t.Errorf("documented settings = %q\nwant %q", documented, want)
	}
}
