package retire

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// newNode returns a node with versions 1 and 2 retired and version 3 active.
func newNode(t *testing.T) *doctor.Node {
	f := newFixture(t)
	f.rotateTo(3)
	n := f.inspectNode(t.Context(), f.opts)
	n.Checks = []report.Check{newPass("transit.key", ""), newPass("registry.state", "")}
	return n
}

// newNodeAfterRetirement is like newNode, but with the versions below before removed.
func newNodeAfterRetirement(t *testing.T, before int) *doctor.Node {
	n := newNode(t)
	var err error
	if n.Registry, _, err = n.Registry.Retire(n.Metadata, rules, before); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestPlan(t *testing.T) {
	below := func(before int) Request { return Request{BeforeVersion: before} }
	allBlocked := newNode(t)
	allBlocked.Metadata = newMetadata(3, 3)
	partlyBlocked := newNode(t)
	partlyBlocked.Metadata = newMetadata(3, 2)
	interrupted := newNode(t)
	interrupted.Interrupted = true
	for _, c := range []struct {
		name              string
		node              *doctor.Node
		request           Request
		removed, restored []int
		recovery          bool
	}{
		{"all-old-versions", newNode(t), below(3), []int{1, 2}, nil, false},
		{"no-op", newNodeAfterRetirement(t, 3), below(3), []int{}, nil, false},
		{"recovery", allBlocked, below(3), []int{1, 2}, nil, true},
		{"partly-blocked", partlyBlocked, below(3), []int{1, 2}, nil, false},
		{"interrupted-save", interrupted, below(2), []int{1}, nil, false},
		{"restoration", newNodeAfterRetirement(t, 3), Request{Versions: []int{2, 1, 2}}, nil, []int{1, 2}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := c.request.buildPlan(c.node)
			last := p.report.Checks[len(p.report.Checks)-1]
			if last.Result != report.Pass {
				t.Fatalf("got check %+v, want a pass", last)
			}
			goldentest.Check(t, "testdata/plan-"+c.name+".txt", last.Message+"\n")
			got := p.report.Change
			if !slices.Equal(got.RemovedVersions, c.removed) ||
				!slices.Equal(got.RestoredVersions, c.restored) || got.Recovery != c.recovery ||
				(got.RemovedVersions == nil) != (c.removed == nil) || (got.RestoredVersions == nil) != (c.restored == nil) {
				t.Errorf("got change %+v, want removed %v, restored %v, recovery %v", got, c.removed, c.restored, c.recovery)
			}
			next, _, err := c.request.runTransition(c.node.Registry, c.node.Metadata, rules)
			if err != nil || p.next.Hash() != next.Hash() || got.NextStateHash != next.Hash() || got.StateHash != c.node.Registry.Hash() {
				t.Errorf("got change %+v, want generation %d with hash %s", got, next.Generation(), next.Hash())
			}
		})
	}
}

func TestPlanRejectsRequest(t *testing.T) {
	nodeWithCheck := func(c report.Check) *doctor.Node {
		n := newNode(t)
		n.Checks = append(n.Checks, c)
		return n
	}
	noState := newNode(t)
	noState.Registry = nil
	inMemory := newNode(t)
	inMemory.Registry, inMemory.Rules.InMemory = nil, true
	for _, c := range []struct {
		name     string
		node     *doctor.Node
		request  Request
		result   report.Result
		reason   string
		wantText string
	}{
		{"bound above the active version", newNode(t), Request{BeforeVersion: 4}, report.Fail, registry.BeforeVersionInvalid, "3"},
		{"version not removed", newNode(t), Request{Versions: []int{1}}, report.Fail, registry.VersionNotRemoved, "removed"},
		{"no state", noState, Request{BeforeVersion: 2}, report.Fail, "state_unavailable", startOnce},
		{"retirement with in-memory state", inMemory, Request{BeforeVersion: 2},
			report.Fail, registry.InMemory, registry.MemoryModeRemedy(2)},
		{"restoration with in-memory state", inMemory, Request{Versions: []int{1}},
			report.Fail, registry.InMemory, "lower state.retiredBefore"},
		{"failed prerequisite", nodeWithCheck(newFailure("transit.upsert", "upsert_allowed", "m", "n")),
			Request{BeforeVersion: 2}, report.Skip, "", ""},
		{"unknown prerequisite", nodeWithCheck(report.Check{ID: "transit.upsert", Result: report.Unknown}),
			Request{BeforeVersion: 2}, report.Fail, "not_evaluated", "transit.upsert"},
		{"skipped prerequisite", nodeWithCheck(report.Check{ID: "transit.upsert", Result: report.Skip}),
			Request{BeforeVersion: 2}, report.Fail, "not_evaluated", "transit.upsert"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := c.request.buildPlan(c.node)
			last := p.report.Checks[len(p.report.Checks)-1]
			if last.Result != c.result || last.Reason != c.reason || !strings.Contains(last.Message+"; "+last.NextStep, c.wantText) {
				t.Errorf("got check %+v, want %s %q", last, c.reason, c.wantText)
			}
			if report.WorstResult(p.report.Checks) != report.Fail || p.report.Change != nil || p.next != nil {
				t.Errorf("got report %+v, want a failure without a change", p.report)
			}
		})
	}
	if c := diagnoseTransitionError("retirement.allowed", errors.New("canary")); c.Reason != "unknown" ||
		strings.Contains(c.Message, "canary") {
		t.Errorf("unexpected error type: got %+v, want reason unknown without the error text", c)
	}
}

// The steps contain the exact apply command. Raising min_decryption_version is the last step and is
// conditional.
func TestPlanSteps(t *testing.T) {
	o := doctor.Options{ConfigPath: config.DefaultPath, Getenv: func(string) string { return "" }}
	c := &output.Change{BeforeVersion: 3, StateHash: "a", NextStateHash: "b"}
	steps := Request{BeforeVersion: 3}.planSteps(o, c)
	var commands []string
	for _, s := range steps {
		commands = append(commands, s.Commands...)
	}
	want := []string{"bao-kms-provider retire-versions --before-version 3 --apply --expected-state-hash a"}
	if !slices.Equal(commands, want) {
		t.Errorf("got commands %q, want %q", commands, want)
	}
	var golden strings.Builder
	record := func(name string, steps []output.Step) {
		fmt.Fprintf(&golden, "# %s\n", name)
		for _, s := range steps {
			fmt.Fprintf(&golden, "- %s\n", s.Text)
		}
	}
	record("retirement", steps)
	c.Recovery = true
	record("recovery", Request{BeforeVersion: 3}.planSteps(o, c))
	c.Recovery = false
	o.ConfigPath = "/elsewhere/config.yaml"
	restore := Request{Versions: []int{1, 2}}.planSteps(o, c)
	if !strings.Contains(restore[2].Commands[0], "restore-versions --versions 1,2 --apply") ||
		!strings.Contains(restore[2].Text, "--config") {
		t.Errorf("got apply step %+v, want the restore command and a reminder to pass --config", restore[2])
	}
	record("restoration", restore)
	goldentest.Check(t, "testdata/steps.txt", golden.String())
}

func TestAdviceAddressesConfiguredInstance(t *testing.T) {
	steps := fmt.Sprint(stopAdvice(2), newStartStep(2))
	for _, want := range []string{"systemctl stop bao-kms-provider-2", "systemctl start bao-kms-provider-2"} {
		if !strings.Contains(steps, want) {
			t.Errorf("the steps do not contain %q: %s", want, steps)
		}
	}
}
