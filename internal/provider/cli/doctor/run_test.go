package doctor

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
)

// stubCheck returns a check that appends its ID to executed and returns a fixed result.
func stubCheck(executed *[]string, id string, f report.Check, prerequisites ...string) check {
	return check{id, report.ImpactSafety, prerequisites, func(context.Context, *checkEnv) report.Check {
		*executed = append(*executed, id)
		return f
	}}
}

func TestRunChecks(t *testing.T) {
	var executed []string
	failedResult := newFailure("broken", "failure message", "failure remedy")
	table := []check{
		stubCheck(&executed, "a", report.Check{}),
		stubCheck(&executed, "b", failedResult, "a"),
		stubCheck(&executed, "c", report.Check{}, "b", "a"),
		stubCheck(&executed, "d", report.Check{}, "c"),
		stubCheck(&executed, "e", newWarning("degraded", "warning message", "warning remedy"), "a"),
		stubCheck(&executed, "f", newPass("pass message"), "e"),
		stubCheck(&executed, "g", newSkip("skip message"), "a"),
		stubCheck(&executed, "h", report.Check{}, "g", "d"),
		stubCheck(&executed, "i", newSkipBlockedBy("b")),
		stubCheck(&executed, "j", report.Check{}, "i"),
	}
	row := func(id string, r report.Result, reason, message, next string, because ...string) report.Check {
		return report.Check{ID: id, Impact: report.ImpactSafety, Result: r, Reason: reason,
			Message: message, NextStep: next, SkippedBecause: because}
	}
	a := row("a", report.Pass, "", "", "")
	b := row("b", report.Fail, "broken", "failure message", "failure remedy")
	e := row("e", report.Warn, "degraded", "warning message", "warning remedy")
	cases := []struct {
		name         string
		ids          []string
		wantExecuted []string
		wantReported []report.Check
	}{
		{"single check", []string{"a"}, []string{"a"}, []report.Check{a}},
		{"prerequisites run but are not reported if they pass", []string{"f"}, []string{"a", "e", "f"},
			[]report.Check{e, row("f", report.Pass, "", "pass message", "")}},
		{"results follow the requested order", []string{"e", "a"}, []string{"a", "e"}, []report.Check{e, a}},
		{"failure skips only dependents", []string{"a", "b", "c", "d", "e"}, []string{"a", "b", "e"}, []report.Check{
			a, b, row("c", report.Skip, "", "", "", "b"), row("d", report.Skip, "", "", "", "b"), e}},
		{"failed prerequisite is reported although not requested", []string{"d"},
			[]string{"a", "b"}, []report.Check{b, row("d", report.Skip, "", "", "", "b")}},
		{"skipped prerequisite is listed as a blocker", []string{"h"}, []string{"a", "b", "g"},
			[]report.Check{b, row("h", report.Skip, "", "", "", "b", "g")}},
		{"check can name its own blocker", []string{"i", "j"}, []string{"i"}, []report.Check{
			row("i", report.Skip, "", "", "", "b"), row("j", report.Skip, "", "", "", "b")}},
		{"no checks", nil, nil, nil},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			executed = nil
			got := runChecks(t.Context(), nil, table, c.ids)
			if !slices.Equal(executed, c.wantExecuted) {
				t.Errorf("executed %q, want %q", executed, c.wantExecuted)
			}
			if !reflect.DeepEqual(got, c.wantReported) {
				t.Errorf("reported\n%+v, want\n%+v", got, c.wantReported)
			}
		})
	}
}

func TestCheckTableIsCompleteAndOrdered(t *testing.T) {
	var seen []string
	for _, c := range checkTable {
		if slices.Contains(seen, c.id) {
			t.Errorf("%s is in the table twice", c.id)
		}
		if c.impact != report.ImpactSafety && c.impact != report.ImpactAvailability {
			t.Errorf("%s has invalid impact %q", c.id, c.impact)
		}
		if c.run == nil {
			t.Errorf("%s has no run function", c.id)
		}
		for _, prerequisite := range c.prerequisites {
			if !slices.Contains(seen, prerequisite) {
				t.Errorf("%s needs %s, which does not come before it", c.id, prerequisite)
			}
		}
		seen = append(seen, c.id)
	}
	for _, id := range allChecks {
		if !slices.Contains(seen, id) {
			t.Errorf("%s is not in the table", id)
		}
	}
	if len(seen) != len(allChecks) {
		t.Errorf("checkTable has %d checks, but allChecks has %d", len(seen), len(allChecks))
	}
}

// expectation describes the expected outcome of a check.
type expectation struct {
	result     report.Result
	reason     string
	substrings []string
}

var passing = expectation{result: report.Pass}

func wantSkip(substrings ...string) expectation { return expectation{report.Skip, "", substrings} }
func wantPass(substrings ...string) expectation { return expectation{report.Pass, "", substrings} }
func wantWarn(reason string, substrings ...string) expectation {
	return expectation{report.Warn, reason, substrings}
}
func wantUnknown(reason string, substrings ...string) expectation {
	return expectation{report.Unknown, reason, substrings}
}
func wantFail(reason string, substrings ...string) expectation {
	return expectation{report.Fail, reason, substrings}
}

// assert verifies that a check meets the expectation, is well-formed and contains no secret or
// path.
func (e expectation) assert(t *testing.T, name string, got report.Check) {
	t.Helper()
	if got.Result == "" {
		got.Result = report.Pass
	}
	text := got.Message + "; " + got.NextStep + " " + strings.Join(got.SkippedBecause, " ")
	if got.Result != e.result || got.Reason != e.reason {
		t.Errorf("%s: %s %q, want %s %q: %s", name, got.Result, got.Reason, e.result, e.reason, text)
	}
	for _, substring := range e.substrings {
		if !strings.Contains(text, substring) {
			t.Errorf("%s does not contain %q: %s", name, substring, text)
		}
	}
	if got.Result.Severity() > report.Pass.Severity() && (got.Message == "" || got.NextStep == "" || got.Reason == "") {
		t.Errorf("%s lacks a reason, message or next step: %+v", name, got)
	}
	for _, forbidden := range []string{testSecret, "/run", "/var", "\n"} {
		if strings.Contains(text, forbidden) {
			t.Errorf("%s contains forbidden text %q: %s", name, forbidden, text)
		}
	}
	if strings.HasSuffix(got.Message, ".") || strings.HasSuffix(got.NextStep, ".") {
		t.Errorf("%s ends with a period: %s", name, text)
	}
}
