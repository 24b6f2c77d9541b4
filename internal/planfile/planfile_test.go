package planfile

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

const (
	provider    = "workload-a"
	fingerprint = "cfg1.a"
)

func renderExample(t *testing.T, backups string) (*retirement.Retirement, string) {
	t.Helper()
	r := &retirement.Retirement{
		BeforeVersion: 3, PlannedAt: "2026-11-30T06:15:00Z", Backups: backups,
		Scans: []retirement.Scan{{SHA256: strings.Repeat("1", 64), Revision: 1 << 60, Needs: []retirement.ScanNeed{
			{ProviderName: provider, KeyIDHash: "key3", TransitVersion: 3, Resource: "secrets", Live: 61}}}},
		Nodes: []retirement.Node{{Name: "cp-1", Fingerprint: fingerprint, ActiveKeyIDHash: "key3", RemovedVersions: []int32{1, 2},
			StateHash: "sha256:" + strings.Repeat("a", 64), NextStateHash: "sha256:" + strings.Repeat("b", 64)}},
	}
	r.Digest = r.ComputeDigest(provider)
	file, err := Render(Metadata{Name: "main"}, map[string]any{"providerName": provider, "retirement": r})
	if err != nil {
		t.Fatal(err)
	}
	return r, string(file)
}

func TestRender(t *testing.T) {
	_, file := renderExample(t, "CHG-1043")
	goldentest.Check(t, "testdata/plan.yaml", file)
}

func TestParseAcceptsAnyFormatting(t *testing.T) {
	for _, backups := range []string{"CHG-1043", "yes", "1043", "1e3", "12:30", "2026-11-30", "null", ` a: "b" # <ü> 🔑 `} {
		want, file := renderExample(t, backups)
		// This is the conversion that kubectl performs.
		asJSON, err := yaml.YAMLToJSONStrict([]byte(file))
		if err != nil {
			t.Fatal(err)
		}
		sorted, err := yaml.JSONToYAML(asJSON)
		if err != nil {
			t.Fatal(err)
		}
		for name, variant := range map[string]string{
			"unchanged":       file,
			"CRLF with a BOM": "\ufeff" + strings.ReplaceAll(file, "\n", "\r\n"),
			"JSON":            string(asJSON),
			"sorted":          string(sorted),
			"unquoted dates":  strings.NewReplacer(`"2026-11-30T06:15:00Z"`, "2026-11-30T06:15:00Z", `"2026-11-30"`, "2026-11-30").Replace(file),
			"other objects":   "kind: Namespace\n---\n" + strings.ReplaceAll(file, provider, "other") + "---\n" + file + "---\n",
		} {
			if got, err := Parse([]byte(variant), provider, fingerprint); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s, backups %q: Parse() = %+v, %v; want %+v", name, backups, got, err, want)
			}
		}
	}
}

func TestParseRejectsInvalidFiles(t *testing.T) {
	_, file := renderExample(t, "CHG-1043")
	insert := func(line string) string {
		return strings.Replace(file, "    backups:", "    "+line+"\n    backups:", 1)
	}
	for name, c := range map[string]struct {
		file string
		want error // nil accepts any error
	}{
		"empty":            {"", ErrNoRetirement},
		"no spec":          {file[:strings.Index(file, "spec:")], ErrNoRetirement},
		"no retirement":    {file[:strings.Index(file, "  retirement:")], ErrNoRetirement},
		"truncated":        {file[:strings.Index(file, "    digest:")], retirement.ErrEdited},
		"edited version":   {strings.Replace(file, "beforeVersion: 3", "beforeVersion: 4", 1), retirement.ErrEdited},
		"edited scan":      {strings.Replace(file, "live: 61", "live: 60", 1), retirement.ErrEdited},
		"other provider":   {strings.ReplaceAll(file, provider, "other"), ErrOtherCluster},
		"two retirements":  {file + "---\n" + file, nil},
		"unknown field":    {insert("dryRun: true"), nil},
		"overridden field": {insert("BeforeVersion: 2"), nil},
		"merge key":        {insert("<<: {beforeVersion: 2}"), nil},
	} {
		if _, err := Parse([]byte(c.file), provider, fingerprint); err == nil || c.want != nil && !errors.Is(err, c.want) {
			t.Errorf("%s: Parse() = %v, want an error (%v)", name, err, c.want)
		}
	}
	if _, err := Parse([]byte(file), provider, "cfg1.b"); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("other fingerprint: Parse() = %v, want ErrOtherCluster", err)
	}
}
