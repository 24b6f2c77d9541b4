package output

import (
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/text"
)

func TestFormatSummary(t *testing.T) {
	cases := map[string][]report.Result{
		"1 check: 1 ok":                                  {report.Pass},
		"2 checks: 2 warnings":                           {report.Warn, report.Warn},
		"2 checks: 1 failed, 1 skipped":                  {report.Skip, report.Fail},
		"6 checks: 1 ok, 1 warning, 2 failed, 2 skipped": {report.Pass, report.Warn, report.Fail, report.Skip, report.Fail, report.Skip},
		"2 checks: 1 ok, 1 unknown":                      {report.Unknown, report.Pass},
		"3 checks: 1 ok":                                 {report.Pass, "odd", "odd"}, // Invalid results count only toward the total.
	}
	for want, results := range cases {
		var checks []report.Check
		for _, r := range results {
			checks = append(checks, report.Check{ID: "a.b", Result: r})
		}
		if got := formatSummary(checks); got != want {
			t.Errorf("%v: got %q, want %q", results, got, want)
		}
	}
}

func TestFinalizeSetsWorstResult(t *testing.T) {
	cases := []struct {
		results []report.Result
		want    report.Result
	}{
		{nil, report.Pass},
		{[]report.Result{report.Pass, report.Skip}, report.Pass},
		{[]report.Result{report.Skip}, report.Pass},
		{[]report.Result{report.Pass, report.Warn, report.Skip}, report.Warn},
		{[]report.Result{report.Warn, report.Fail, report.Pass}, report.Fail},
	}
	for _, c := range cases {
		r := &Report{}
		for _, result := range c.results {
			r.Checks = append(r.Checks, report.Check{Result: result})
		}
		if r.Finalize(KindDoctor); r.Result != c.want || r.Kind != KindDoctor || r.APIVersion != APIVersion {
			t.Errorf("%v: got %+v, want %s", c.results, r, c.want)
		}
	}
}

func TestFormatLatencyAndRate(t *testing.T) {
	latencies := map[int64]string{0: "0us", 999: "999us", 1000: "1.00ms", 9994: "9.99ms", 9995: "10.0ms",
		99_949: "99.9ms", 99_950: "100ms", 999_499: "999ms", 999_500: "1.00s", 12_345_678: "12.35s"}
	for micros, want := range latencies {
		if got := formatLatency(micros); got != want {
			t.Errorf("%d: got %s, want %s", micros, got, want)
		}
	}
	for perSecond, want := range map[float64]string{0: "0.0", 99.94: "99.9", 100: "100", 12345.6: "12346"} {
		if got := formatRate(perSecond); got != want {
			t.Errorf("%v: got %s, want %s", perSecond, got, want)
		}
	}
}

func TestChangeTitles(t *testing.T) {
	cases := []struct {
		change Change
		result report.Result
		want   string
	}{
		{Change{StateHash: "a", NextStateHash: "b"}, report.Pass, "Change: planned, nothing was changed"},
		{Change{StateHash: "a", NextStateHash: "b"}, report.Fail, "Change: rejected, nothing was changed"},
		{Change{StateHash: "a", NextStateHash: "a"}, report.Warn, "Change: none required"},
		{Change{StateHash: "a", NextStateHash: "b", Applied: true}, report.Pass, "Change: applied"},
		// A saved change must be reported as applied even if a check failed.
		{Change{StateHash: "a", NextStateHash: "b", Applied: true}, report.Fail, "Change: applied"},
	}
	for _, c := range cases {
		if got := changeTitle(&c.change, c.result); got != c.want {
			t.Errorf("%+v, %s: got %q, want %q", c.change, c.result, got, c.want)
		}
	}
}

// The change section must remain valid YAML when values wrap to the next line.
func TestChangeIsYAML(t *testing.T) {
	for _, width := range []int{40, 80, 200} {
		var block []string
		for _, line := range strings.Split(renderText(t, retirementPlanReport(), text.Style{Width: width}), "\n") {
			switch {
			case strings.HasPrefix(line, "Change:"):
				block = []string{}
			case block != nil && line == "":
				assertChangeYAML(t, width, block)
				block = nil
			case block != nil:
				block = append(block, line)
			}
		}
	}
}

func assertChangeYAML(t *testing.T, width int, block []string) {
	t.Helper()
	got := map[string]any{}
	if err := yaml.Unmarshal([]byte(strings.Join(block, "\n")), &got); err != nil {
		t.Fatal(err)
	}
	want := map[string]any{
		"beforeVersion": 3, "removedVersions": []any{1, 2}, "activeKeyIdHash": hash3,
		"stateHash": state1, "nextGeneration": 12, "nextStateHash": state2,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("width %d: got %v, want %v", width, got, want)
	}
}
