package assess_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"pgregory.net/rapid"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// applyRandomEvent changes one node or the set of nodes at random.
func (f *fixture) applyRandomEvent(t *rapid.T) {
	name := rapid.SampledFrom(slices.Sorted(maps.Keys(f.nodes))).Draw(t, "node")
	m := f.nodes[name]
	switch rapid.IntRange(0, 10).Draw(t, "event") {
	case 0:
		if m.pending == 0 {
			m.observe(m.active + 1)
		}
	case 1:
		if m.pending != 0 {
			m.promote()
		}
	case 2:
		m.retire(3)
	case 3:
		m.reasons = []string{"status_stale"}
	case 4:
		m.reasons = nil
	case 5:
		m.checks = map[string]report.Result{report.CheckTransitKey: rapid.SampledFrom([]report.Result{report.Warn,
			report.Unknown, report.Fail}).Draw(t, "check")}
	case 6:
		m.omitPlan = !m.omitPlan
	case 7:
		m.reportedAt = f.now.Add(-f.plan.Spec.ReportMaxAge.Duration)
	case 8:
		f.addNode(rapid.SampledFrom([]string{"cp-3", "cp-4", "cp-5"}).Draw(t, "joins"))
	case 9:
		if len(f.nodes) > 1 {
			delete(f.nodes, name)
		}
	case 10:
		if m.pending == 0 {
			m.restore()
		}
	}
}

// Assess must be independent of input order, must not modify its input, and must be idempotent.
func TestAssessIsDeterministic(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		f := newSettledFixture(t).withRewrite()
		for range rapid.IntRange(1, 12).Draw(t, "steps") {
			f.now = f.now.Add(time.Duration(rapid.IntRange(0, 200_000).Draw(t, "ms")) * time.Millisecond)
			if rapid.Bool().Draw(t, "report") {
				f.sendHeartbeats()
			}
			f.applyRandomEvent(t)
			if rapid.Bool().Draw(t, "approve") {
				f.submitScans(f.scan())
			}
			in := f.input()
			before := in.Plan.DeepCopy()
			first := assess.Assess(in)
			in.Nodes, in.Reports = rapid.Permutation(in.Nodes).Draw(t, "nodes"), rapid.Permutation(in.Reports).Draw(t, "reports")
			second := assess.Assess(in)
			if !first.Next.Equal(second.Next) || !equality.Semantic.DeepEqual(first.Status, second.Status) {
				t.Fatalf("two evaluations of one input differ:\n%+v\n%+v", first, second)
			}
			if !equality.Semantic.DeepEqual(in.Plan, before) {
				t.Fatal("Assess modified its input")
			}
			previous := f.evaluateInput(in).DeepCopy()
			if repeated := f.evaluate(); !equality.Semantic.DeepEqual(repeated, previous) {
				t.Fatalf("a repeated evaluation changed the status:\n%+v\n%+v", repeated, previous)
			}
			if !f.out.Next.IsZero() && !f.out.Next.After(f.now) {
				t.Fatalf("next %s is not after %s", f.out.Next, f.now)
			}
			for i, n := range f.plan.Status.Nodes {
				if i > 0 && f.plan.Status.Nodes[i-1].Name >= n.Name {
					t.Fatal("nodes are not sorted")
				}
			}
		}
	})
}

func TestNothingChangesBeforeNext(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		f := newFixture(t).withMinimum(3)
		f.plan.Spec.ReportMaxAge.Duration = time.Duration(rapid.IntRange(1, 300).Draw(t, "max age")) * time.Second
		f.setShortSettleTime(time.Duration(rapid.IntRange(0, 600).Draw(t, "settle")) * time.Second)
		for range rapid.IntRange(1, 8).Draw(t, "steps") {
			f.applyRandomEvent(t)
			previous := f.evaluate().DeepCopy()
			next := f.out.Next
			if next.IsZero() {
				next = f.now.Add(24 * time.Hour)
			}
			f.now = f.now.Add(time.Duration(rapid.Int64Range(0, int64(next.Sub(f.now))-1).Draw(t, "early")))
			if early := f.evaluate(); !equality.Semantic.DeepEqual(early, previous) {
				t.Fatalf("changed at %s, before %s:\n%+v\n%+v", f.now, next, early, previous)
			}
			if rapid.Bool().Draw(t, "report") {
				f.sendHeartbeats()
			}
		}
	})
}

// Nodes can apply in any order. Later rotations and missed reports must not affect the approval.
func TestApplyingKeepsTheApproval(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		f := newApprovedFixture(t)
		digest := f.plan.Status.Retirement.Digest
		names := rapid.Permutation([]string{"cp-1", "cp-2", "cp-3"}).Draw(t, "order")
		for i, name := range names {
			m := f.nodes[name]
			m.retire(3)
			if rapid.Bool().Draw(t, "rotate again") {
				m.observe(4)
				m.promote()
			}
			m.omitPlan = rapid.Bool().Draw(t, "plan not requested")
			f.advance(time.Duration(rapid.IntRange(30, 240).Draw(t, "seconds"))*time.Second,
				rapid.SampledFrom(append([]string{""}, names...)).Draw(t, "offline"))
			f.sendHeartbeats()
			f.evaluate()
			r := f.plan.Status.Retirement
			if r.Digest != digest || int(r.NodesApplied) != i+1 || r.State == v1alpha1.ApprovalLapsed {
				t.Fatalf("unexpected retirement status after applying on %s: %+v", name, r)
			}
		}
		f.expectCondition(v1alpha1.ConditionRetired, isTrue, assess.ReasonAllApplied)
	})
}

func TestChangeBeforeApplyInvalidatesApproval(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		f := newApprovedFixture(t)
		names := rapid.Permutation([]string{"cp-1", "cp-2", "cp-3"}).Draw(t, "order")
		applied := rapid.IntRange(0, 2).Draw(t, "applied")
		for _, name := range names[:applied] {
			f.nodes[name].retire(3)
		}
		f.advance(30 * time.Second)
		changedNode := names[applied]
		m, reason := f.nodes[changedNode], assess.ReasonPlanChanged
		switch rapid.IntRange(0, 4).Draw(t, "change") {
		case 0:
			m.observe(4)
			reason = assess.ReasonKeyRotated
		case 1:
			m.save("anything")
		case 2:
			m.retire(2)
		case 3:
			m.history, m.generation = "older", 3
		case 4:
			m.keySeed, m.history = "other", "other"
		}
		m.omitPlan = rapid.Bool().Draw(t, "plan not requested")
		for range 2 {
			f.advance(30 * time.Second)
			f.expectCondition(v1alpha1.ConditionRetired, isFalse, reason, changedNode)
			f.expectState(changedNode, v1alpha1.RetirementChanged)
			if next := f.plan.Status.Next; next.Action == v1alpha1.ActionApplyRetirement {
				t.Fatalf("next step = %+v despite the lapsed approval", next)
			}
		}
		for _, name := range names[:applied] {
			f.expectState(name, v1alpha1.RetirementApplied)
		}
	})
}

// RewriteSafe requires convergence for the whole settle time, despite interruptions, manager
// downtime and clock adjustments. The test tracks real time separately from the manager's clock.
func TestSettleIsNeverShortened(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		f := newFixture(t)
		settle := f.plan.Spec.SettleTime.Duration
		elapsed := time.Duration(0)           // real time since start
		interruptedAt, safe := elapsed, false // time of the last interruption or the first observation
		healthy := func() { f.nodes["cp-2"].reasons = nil }
		f.evaluate()
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			step := time.Duration(rapid.IntRange(1, 90).Draw(t, "seconds")) * time.Second
			interrupted := false
			switch rapid.IntRange(0, 9).Draw(t, "event") {
			case 0: // a node becomes unready
				f.nodes["cp-2"].reasons, interrupted = []string{"status_stale"}, true
			case 1: // the manager is down for an extended period
				step = f.plan.Spec.ReportMaxAge.Duration + step
				interrupted = !safe
			case 2: // the manager's clock jumps backward
				f.now = f.now.Add(-time.Duration(rapid.IntRange(1, 7200).Draw(t, "back")) * time.Second)
			case 3: // the manager's clock jumps past the status lifetime
				f.now = f.now.Add(f.plan.Spec.ReportMaxAge.Duration + step)
			default:
				healthy()
			}
			elapsed += step
			f.now = f.now.Add(step)
			f.sendHeartbeats()
			f.evaluate()
			if interrupted {
				interruptedAt = elapsed
			}
			safe = findCondition(t, &f.plan.Status, v1alpha1.ConditionRewriteSafe).Status == isTrue
			if safe && elapsed-interruptedAt < settle {
				t.Fatalf("safe at %s, interrupted at %s: %s too early", elapsed, interruptedAt, settle-(elapsed-interruptedAt))
			}
			if f.plan.Status.ConvergedSince != nil && len(f.nodes["cp-2"].reasons) != 0 {
				t.Fatalf("convergedSince = %v while cp-2 is not ready", f.plan.Status.ConvergedSince)
			}
		}
	})
}
