package assess_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

func TestRotationPhases(t *testing.T) {
	f := newFixture(t)
	f.advance(6 * time.Minute)
	f.expectPhase(v1alpha1.Steady)
	step := func(summary string, phase v1alpha1.Phase, version int32) {
		t.Helper()
		f.advance(30 * time.Second)
		f.expectPhase(phase)
		if s := f.plan.Status; s.Summary.Nodes != summary || s.ActiveTransitVersion != version ||
			(s.ActiveKeyIDHash == "") != (version == 0) {
			t.Errorf("unexpected status: summary %s, version %d, hash %q", s.Summary.Nodes, s.ActiveTransitVersion, s.ActiveKeyIDHash)
		}
	}
	for i, name := range []string{"cp-1", "cp-2", "cp-3"} {
		f.nodes[name].observe(4)
		step(fmt.Sprintf("%d/3", 2-i), v1alpha1.Rotating, 3)
	}
	f.nodes["cp-2"].promote()
	step("1/3", v1alpha1.Rotating, 0)
	f.nodes["cp-1"].promote()
	step("2/3", v1alpha1.Rotating, 0)
	f.nodes["cp-3"].promote()
	step("3/3", v1alpha1.Settling, 4)
	since := f.now
	f.advance(5 * time.Minute)
	f.expectConvergedSince(since)
	step("3/3", v1alpha1.Steady, 4)
	f.advance(5*time.Minute, "cp-2")
	f.expectPhase(v1alpha1.Observing)
	if r := f.plan.Status.Summary.Retirement; r != "" {
		t.Errorf("retirement summary = %q, want empty", r)
	}
	if c := findCondition(t, &f.plan.Status, v1alpha1.ConditionReady); !strings.Contains(c.Message, "cp-2") {
		t.Errorf("Ready does not name the node: %s", c.Message)
	}
}

func TestKeyRegressionStallsPlan(t *testing.T) {
	checkGoldenMessages(t)
	for name, c := range map[string]struct {
		regress       func(*fakeNode)
		wantInMessage string
	}{
		"an older version":                      {func(m *fakeNode) { m.active = 2 }, "cp-2 (version 2 "},
		"a different key with the same version": {func(m *fakeNode) { m.keySeed = "other" }, "cp-2 (version 3 "},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.evaluate()
			original := *f.nodes["cp-2"]
			c.regress(f.nodes["cp-2"])
			for range 3 {
				f.advance(30 * time.Second)
				f.expectCondition(v1alpha1.ConditionStalled, isTrue, findCondition(t, &f.plan.Status,
					v1alpha1.ConditionStalled).Reason, c.wantInMessage)
				f.expectPhase(v1alpha1.Degraded)
			}
			original.reportedAt = f.now
			f.nodes["cp-2"] = &original
			f.advance(30 * time.Second)
			f.expectCondition(v1alpha1.ConditionStalled, isFalse, string(v1alpha1.Settling))
		})
	}
	t.Run("all nodes", func(t *testing.T) {
		f := newFixture(t)
		f.evaluate()
		for _, m := range f.nodes {
			m.active = 2
		}
		f.advance(10 * time.Minute)
		f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonKeyVersionRegressed, "cp-1 (version 2")
	})
}
