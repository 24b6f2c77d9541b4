package assess_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// withNodeCount replaces the plan's nodes with n nodes that have no reports.
func withNodeCount(in assess.Input, n int) assess.Input {
	in.Nodes = nil
	for i := range n {
		in.Nodes = append(in.Nodes, fmt.Sprintf("node-%d", i))
	}
	return in
}

func TestSkippedEvaluationStopsUnfinishedMigrations(t *testing.T) {
	f := startMigrations(t, newFixture(t).withRewrite())
	f.setMigrationCondition(0, storagemigrationv1.MigrationSucceeded, "done")
	running := f.migrator.Migrations[1]
	for reason, out := range map[string]assess.Output{
		assess.ReasonNodesUnreadable: assess.NodesUnreadable(f.input()),
		assess.ReasonSelectorInvalid: assess.SelectorInvalid(f.input(), errors.New("bad key")),
		assess.ReasonTooManyNodes:    assess.Assess(withNodeCount(f.input(), assess.MaxNodes+1)),
		assess.ReasonStatusTooLarge:  assess.TooLarge(f.input()),
	} {
		if want := []assess.MigrationRef{{Name: running.Name, UID: running.UID}}; !slices.Equal(out.MigrationsToStop, want) {
			t.Errorf("%s: MigrationsToStop = %v, want %v", reason, out.MigrationsToStop, want)
		}
		if message := out.Status.Next.Message; !strings.Contains(message, "example.org/things") {
			t.Errorf("%s: the next step does not name the interrupted resource: %s", reason, message)
		}
	}
}

// Every condition must explain why evaluation was skipped. The key history and the approval must be
// preserved.
func TestSkippedEvaluationSetsAllConditions(t *testing.T) {
	checkGoldenMessages(t)
	f := newApprovedFixture(t)
	in := f.input()
	before := in.Plan.Status.DeepCopy()
	if before.ConvergedSince == nil || before.History == nil || before.Retirement.Digest == "" {
		t.Fatalf("the fixture has no history to preserve: %+v", before)
	}
	withoutNodes := func(in assess.Input) assess.Input { in.Nodes = nil; return in }
	for reason, c := range map[string]struct {
		evaluate      func(assess.Input) assess.Output
		nodes         string // the summary
		wantInMessage string
	}{
		assess.ReasonNodesUnreadable: {func(in assess.Input) assess.Output { return assess.NodesUnreadable(withoutNodes(in)) }, "",
			"spec.nodes.names"},
		assess.ReasonSelectorInvalid: {func(in assess.Input) assess.Output {
			return assess.SelectorInvalid(withoutNodes(in), errors.New("key \"a\\nb\"\nis bad"))
		}, "", `key "a\nb" is bad`},
		assess.ReasonTooManyNodes: {func(in assess.Input) assess.Output {
			return assess.Assess(withNodeCount(in, assess.MaxNodes+1))
		}, "0/1001",
			"1001"},
		assess.ReasonStatusTooLarge: {assess.TooLarge, "0/3", "3 nodes"},
	} {
		t.Run(reason, func(t *testing.T) {
			out := c.evaluate(in)
			s := out.Status
			recordMessage(t, findCondition(t, &s, v1alpha1.ConditionReady))
			if s.Phase != v1alpha1.Degraded || s.ObservedGeneration != in.Plan.Generation || out.Next.IsZero() ||
				s.Summary.Nodes != c.nodes {
				t.Errorf("unexpected output: phase %s, summary %+v, generation %d, next %s",
					s.Phase, s.Summary, s.ObservedGeneration, out.Next)
			}
			if s.ConvergedSince != nil || s.RewriteSafeAfter != nil || s.ActiveKeyIDHash != "" {
				t.Errorf("status still reports convergence: %+v", s)
			}
			if !equality.Semantic.DeepEqual(s.History, before.History) ||
				!equality.Semantic.DeepEqual(s.Retirement, before.Retirement) {
				t.Errorf("history and retirement = %+v, %+v, want %+v, %+v", s.History,
					s.Retirement, before.History, before.Retirement)
			}
			if len(s.Conditions) != 10 {
				t.Errorf("got %d conditions, want 10", len(s.Conditions))
			}
			for _, got := range s.Conditions {
				want := isUnknown
				switch got.Type {
				case v1alpha1.ConditionReconciling:
					continue
				case v1alpha1.ConditionStalled:
					want = isTrue
				case v1alpha1.ConditionReady:
					want = isFalse
				}
				if got.Status != want || got.Reason != reason || !strings.Contains(got.Message, c.wantInMessage) {
					t.Errorf("unexpected condition %+v", got)
				}
			}
			repeated := in
			repeated.Plan = in.Plan.DeepCopy()
			repeated.Plan.Status = *s.DeepCopy()
			repeated.Now = in.Now.Add(time.Minute)
			if got := c.evaluate(repeated); !equality.Semantic.DeepEqual(got.Status, s) {
				t.Errorf("second evaluation = %+v, want %+v", got.Status, s)
			}
		})
	}
}

func TestSkippedEvaluationResetsOnlyTimers(t *testing.T) {
	checkGoldenMessages(t)
	skipEvaluation := func(f *fixture) {
		f.t.Helper()
		f.plan.Status = assess.TooLarge(f.input()).Status
		f.now = f.now.Add(6 * time.Second)
		f.sendHeartbeats()
	}
	for name, check := range map[string]func(*testing.T){
		"partly applied retirement": func(t *testing.T) {
			f := newApprovedFixture(t)
			f.nodes["cp-1"].retire(3)
			f.advance(30 * time.Second)
			skipEvaluation(f)
			for _, n := range f.plan.Status.Nodes {
				if n.Ready || n.RotationState != "unknown" || n.Pending != nil || n.Preflight != nil {
					t.Errorf("an unobserved node still has health data: %+v", n)
				}
			}
			f.evaluate()
			f.expectState("cp-1", v1alpha1.RetirementApplied)
			f.expectApplyOn("cp-2")
			f.expectConvergedSince(f.now)
		},
		"invalidated approval": func(t *testing.T) {
			f := newApprovedFixture(t)
			f.nodes["cp-2"].save("anything")
			f.advance(30 * time.Second)
			skipEvaluation(f)
			f.evaluate()
			f.expectCondition(v1alpha1.ConditionRetired, isFalse, assess.ReasonPlanChanged, "cp-2")
		},
		"node regresses while evaluation is skipped": func(t *testing.T) {
			f := newFixture(t)
			f.evaluate()
			f.nodes["cp-3"].active = 2
			skipEvaluation(f)
			f.evaluate()
			f.expectCondition(v1alpha1.ConditionStalled, isTrue, assess.ReasonKeyVersionRegressed, "cp-3 (version 2")
		},
		"expired settle timer": func(t *testing.T) {
			f := newFixture(t)
			f.evaluate()
			f.advance(5 * time.Minute)
			f.expectPhase(v1alpha1.Steady)
			skipEvaluation(f)
			f.evaluate()
			f.expectConvergedSince(f.now)
			f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonSettling)
		},
	} {
		t.Run(name, check)
	}
}
