package assess_test

import (
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

func (f *fixture) expectConvergedSince(want time.Time) {
	f.t.Helper()
	s := &f.plan.Status
	if s.ConvergedSince == nil || !s.ConvergedSince.Time.Equal(want) {
		f.t.Fatalf("converged since %v, want %s", s.ConvergedSince, want)
	}
	if after := want.Add(f.plan.Spec.SettleTime.Duration); !s.RewriteSafeAfter.Time.Equal(after) {
		f.t.Errorf("rewrite safe after %v, want %s", s.RewriteSafeAfter, after)
	}
}

// Only the status carries over between evaluations, as if the manager restarted each time.
func TestSettleTimerLifecycle(t *testing.T) {
	f := newFixture(t)
	f.now = start.Add(300 * time.Millisecond)
	f.evaluate()
	startedAt := start.Add(time.Second)
	f.expectConvergedSince(startedAt)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonSettling)
	f.advance(5*time.Minute - 100*time.Millisecond)
	f.expectConvergedSince(startedAt)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonSettling)
	f.advance(800 * time.Millisecond)
	f.expectConvergedSince(startedAt)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled)
	f.expectCondition(v1alpha1.ConditionReady, isTrue, "Steady")
	f.advance(time.Hour)
	f.expectConvergedSince(startedAt)
}

// Each event occurs after two minutes of convergence and is reverted 30 seconds later.
func TestEventsThatRestartSettleTimer(t *testing.T) {
	for _, c := range []struct {
		name        string
		setup, undo func(*fixture)
		wantRestart bool
	}{
		{"no change", func(*fixture) {}, func(*fixture) {}, false},
		{"a node is not ready", func(f *fixture) { f.nodes["cp-1"].reasons = []string{"status_stale"} },
			func(f *fixture) { f.nodes["cp-1"].reasons = nil }, true},
		{"a late report", func(f *fixture) { f.nodes["cp-1"].reportedAt = f.now.Add(-f.plan.Spec.ReportMaxAge.Duration) },
			func(f *fixture) { f.sendHeartbeats() }, true},
		{"a report just in time",
			func(f *fixture) { f.now = f.now.Add(time.Minute); f.nodes["cp-1"].reportedAt = f.now.Add(-time.Minute) },
			func(f *fixture) { f.sendHeartbeats() }, false},
		{"a temporary pending version", func(f *fixture) { f.nodes["cp-1"].observe(4) },
			func(f *fixture) { f.nodes["cp-1"].pending = 0; f.nodes["cp-1"].save("gone") }, true},
		{"a starting node", func(f *fixture) {
			f.nodes["cp-1"].starting, f.nodes["cp-1"].reasons = true, []string{"starting"}
		}, func(f *fixture) { f.nodes["cp-1"].starting, f.nodes["cp-1"].reasons = false, nil }, true},
		{"a node that joins", func(f *fixture) { f.addNode("cp-4") }, func(*fixture) {}, true},
		{"a node that leaves", func(f *fixture) { delete(f.nodes, "cp-2") }, func(*fixture) {}, false},
		{"a node that is renamed", func(f *fixture) { delete(f.nodes, "cp-2"); f.addNode("node-2") }, func(*fixture) {}, true},
		{"a retirement", func(f *fixture) { f.nodes["cp-2"].retire(3) }, func(*fixture) {}, false},
		{"a rebuilt registry with the same key", func(f *fixture) { f.nodes["cp-2"].generation, f.nodes["cp-2"].history = 1, "adopted" },
			func(*fixture) {}, false},
		{"a different key for retired versions", func(f *fixture) { f.nodes["cp-2"].retiredKeySeed = "other" },
			func(f *fixture) { f.nodes["cp-2"].retiredKeySeed = "" }, true},
		{"all nodes promote a new version", func(f *fixture) {
			for _, m := range f.nodes {
				m.observe(4)
				m.promote()
			}
		}, func(*fixture) {}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			f.evaluate()
			f.advance(2 * time.Minute)
			f.expectConvergedSince(start)
			c.setup(f)
			f.evaluate()
			stillConverged := f.plan.Status.ConvergedSince != nil
			f.now = f.now.Add(30 * time.Second)
			c.undo(f)
			f.evaluate()
			switch {
			case !c.wantRestart:
				f.expectConvergedSince(start)
			case stillConverged: // the timer restarted immediately
				f.expectConvergedSince(start.Add(2 * time.Minute))
			default:
				f.expectConvergedSince(start.Add(2*time.Minute + 30*time.Second))
			}
		})
	}
}

// After its status expires, the manager cannot know that convergence was uninterrupted.
func TestExpiredStatusRestartsSettleTimer(t *testing.T) {
	pauseManager := func(f *fixture, d time.Duration) {
		f.now = f.now.Add(d)
		f.sendHeartbeats()
		f.evaluate()
	}
	f := newFixture(t)
	f.evaluate()
	pauseManager(f, 2*time.Minute)
	f.expectConvergedSince(start)
	pauseManager(f, 2*time.Minute+time.Second)
	f.expectConvergedSince(start.Add(4*time.Minute + time.Second))
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonSettling)
	f.advance(5 * time.Minute)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled)
	pauseManager(f, 20*time.Minute)
	f.expectConvergedSince(start.Add(4*time.Minute + time.Second))
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled)
	pauseManager(f, 20*time.Minute+time.Second)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonSettling)
}

// If another field manager co-owns convergedSince, the value can outlive an interruption.
func TestLeftoverSettleTimerIsIgnored(t *testing.T) {
	for name, c := range map[string]struct{ set, undo func(*fakeNode) }{
		"not ready":     {func(m *fakeNode) { m.reasons = []string{"status_stale"} }, func(m *fakeNode) { m.reasons = nil }},
		"different key": {func(m *fakeNode) { m.keySeed = "other" }, func(m *fakeNode) { m.keySeed = "" }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.evaluate()
			f.advance(2 * time.Minute)
			leftover := f.plan.Status.DeepCopy()
			restoreLeftover := func() {
				s := &f.plan.Status
				s.ConvergedSince, s.RewriteSafeAfter, s.ActiveKeyIDHash = leftover.ConvergedSince,
					leftover.RewriteSafeAfter, leftover.ActiveKeyIDHash
			}
			c.set(f.nodes["cp-1"])
			f.evaluate()
			restoreLeftover()
			f.now = f.now.Add(30 * time.Second)
			f.evaluate()
			if f.plan.Status.ConvergedSince != nil {
				t.Errorf("convergedSince = %s, want nil", f.plan.Status.ConvergedSince)
			}
			restoreLeftover()
			c.undo(f.nodes["cp-1"])
			f.advance(30 * time.Second)
			f.expectConvergedSince(start.Add(3 * time.Minute))
		})
	}
}

func TestChangingSettleTimeKeepsTimerStart(t *testing.T) {
	f := newFixture(t)
	f.evaluate()
	f.advance(5 * time.Minute)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled)
	f.plan.Spec.SettleTime.Duration = 10 * time.Minute
	f.evaluate()
	f.expectConvergedSince(start)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonSettling)
	f.advance(5 * time.Minute)
	f.expectConvergedSince(start)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled)
}

func TestNextIsEarliestStatusChange(t *testing.T) {
	for _, c := range []struct {
		name  string
		setup func(*fixture)
		want  time.Duration // from start
	}{
		{"status renewal while settling", func(*fixture) {}, time.Minute},
		{"settle timer expires", func(f *fixture) { f.setShortSettleTime(20 * time.Second) }, 20 * time.Second},
		{"a report ages out", func(f *fixture) { f.nodes["cp-2"].reportedAt = start.Add(-170 * time.Second) }, 10 * time.Second},
		{"a report ages out, settled", func(f *fixture) { f.setShortSettleTime(0) }, 3 * time.Minute},
		{"a future-dated report becomes valid", func(f *fixture) { f.nodes["cp-2"].reportedAt = start.Add(time.Minute) }, 30 * time.Second},
		{"all reports expired", func(f *fixture) {
			for _, m := range f.nodes {
				m.reportedAt = start.Add(-time.Hour)
			}
		}, 5 * time.Minute},
		{"no nodes", func(f *fixture) { f.nodes = nil }, 10 * time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			c.setup(f)
			previous := f.evaluate().DeepCopy()
			next := f.out.Next
			if want := start.Add(c.want); !next.Equal(want) {
				t.Fatalf("next %s, want %s", next, want)
			}
			f.now = next.Add(-time.Nanosecond)
			if !equality.Semantic.DeepEqual(f.evaluate(), previous) {
				t.Error("the status changed before Next")
			}
			if !f.out.Next.Equal(next) {
				t.Errorf("Next = %s just before the deadline, want %s", f.out.Next, next)
			}
			f.now = next
			if equality.Semantic.DeepEqual(f.evaluate(), previous) {
				t.Error("the status did not change at Next")
			}
		})
	}
}

// With healthy nodes, the only write is the renewal every ten minutes, which also updates lastSeen.
func TestHeartbeatsDoNotCauseWrites(t *testing.T) {
	f := newFixture(t)
	f.evaluate()
	f.advance(6 * time.Minute)
	writes := 0
	for range 120 { // an hour
		previous := f.plan.Status.DeepCopy()
		f.advance(30 * time.Second)
		if !equality.Semantic.DeepEqual(&f.plan.Status, previous) {
			writes++
		}
		if behind := f.now.Sub(f.node("cp-1").LastSeen.Time); behind >= 10*time.Minute {
			t.Fatalf("last seen is %s behind", behind)
		}
	}
	if writes != 6 {
		t.Errorf("%d writes in an hour, want 6", writes)
	}
}

func TestPromotionEstimateJitterIsIgnored(t *testing.T) {
	f := newFixture(t)
	f.nodes["cp-1"].observe(4)
	previous := f.evaluate().DeepCopy()
	for _, c := range []struct {
		after   time.Duration
		changes bool
	}{{5 * time.Second, false}, {6 * time.Second, true}} {
		f.now = start.Add(c.after)
		f.sendHeartbeats()
		if got := !equality.Semantic.DeepEqual(f.evaluate(), previous); got != c.changes {
			t.Errorf("changed after %s: %t, want %t", c.after, got, c.changes)
		}
	}
}
