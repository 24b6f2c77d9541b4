package assess_test

import (
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// These tests verify that the status never claims safety without supporting observations.

// A node outside the plan still encrypts with an older key.
func TestUnexpectedNodeStallsPlan(t *testing.T) {
	checkGoldenMessages(t)
	f := newFixture(t)
	f.nodes["cp-3"].active, f.nodes["cp-3"].outsidePlan = 2, true
	f.evaluate()
	f.advance(10 * time.Minute)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonUnexpectedNodes, "cp-3", "spec.nodes.except")
	f.expectCondition(v1alpha1.ConditionStalled, isTrue, assess.ReasonUnexpectedNodes)
	f.plan.Spec.Nodes.Except = []string{"cp-3"}
	f.advance(5*time.Minute + 30*time.Second)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled)
	f.plan.Spec.Nodes.Except = nil
	f.evaluate()
	f.expectPhase(v1alpha1.Degraded)
	f.advance(3*time.Minute, "cp-3") // its report expires
	f.expectCondition(v1alpha1.ConditionStalled, isFalse, string(v1alpha1.Steady))
	t.Run("except overrides the node set", func(t *testing.T) {
		f := newFixture(t)
		f.plan.Spec.Nodes.Except = []string{"cp-3"}
		if f.evaluate(); len(f.plan.Status.Nodes) != 2 {
			t.Errorf("nodes = %+v, want two", f.plan.Status.Nodes)
		}
	})
}

// Each increase needs its own uninterrupted settle time, however long the nodes have been converged.
func TestEncryptionMinimumSettles(t *testing.T) {
	for name, restart := range map[string]func(*fixture){
		"raised":          func(f *fixture) { f.withMinimum(2).advance(10 * time.Minute) },
		"lowered briefly": func(f *fixture) { f.withMinimum(0).evaluate() },
		"node joins":      func(f *fixture) { f.addNode("cp-4") },
		"node outage":     func(f *fixture) { f.advance(3*time.Minute, "cp-2") },
		"manager outage":  func(f *fixture) { f.now = f.now.Add(3 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.advance(10 * time.Minute)
			f.withMinimum(3).advance(time.Minute)
			restart(f)
			f.sendHeartbeats()
			f.withMinimum(3).evaluate()
			if m := f.advance(5*time.Minute - time.Second).EncryptionMinimum; m.AllowsScan(3) {
				t.Errorf("the minimum settled early: %+v", m)
			}
			if m := f.advance(time.Second).EncryptionMinimum; !m.AllowsScan(3) {
				t.Errorf("the minimum did not settle: %+v", m)
			}
		})
	}
}

// A node that cannot reach OpenBao keeps reporting the old min_encryption_version. That must not
// end an approval.
func TestMetadataOlderThanRetirementIsIgnored(t *testing.T) {
	checkGoldenMessages(t)
	f := newApprovedFixture(t)
	reportNoMinimumAt := func(at time.Time) {
		t.Helper()
		in := f.input()
		reportOf(in, "cp-2").Status.Report.Observations.Metadata.Seen = &report.KeyMetadata{At: report.NewTime(at), LatestVersion: 3}
		f.evaluateInput(in)
	}
	from := f.now
	reportNoMinimumAt(from.Add(-time.Second))
	f.expectCondition(v1alpha1.ConditionRetired, isFalse, assess.ReasonApproved)
	reportNoMinimumAt(from)
	f.expectCondition(v1alpha1.ConditionRetired, isFalse, assess.ReasonScanTooOld)
}

// API servers cache their key regardless of spec.settleTime.
func TestSettleTimeHasFiveMinuteMinimum(t *testing.T) {
	checkGoldenMessages(t)
	f := newFixture(t).withMinimum(3)
	f.plan.Spec.SettleTime.Duration = time.Second
	f.evaluate()
	f.advance(4*time.Minute + 30*time.Second)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonSettling, "2026-11-30T06:05:00Z")
	if m := f.plan.Status.EncryptionMinimum; m.Settled {
		t.Errorf("the minimum settled early: %+v", m)
	}
	f.advance(30 * time.Second)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled, "5m0s")
}

func TestStatusIsRenewedBeforeExpiry(t *testing.T) {
	f := newFixture(t)
	for range 100 {
		f.sendHeartbeats()
		until := f.evaluate().ValidUntil
		if until == nil || !f.out.Next.Before(until.Time) {
			t.Fatalf("validUntil = %v, want a time after the next evaluation at %s", until, f.out.Next)
		}
		f.now = f.out.Next
	}
	if f.now.Before(start.Add(time.Hour)) {
		t.Errorf("100 evaluations covered only %s, want at least an hour", f.now.Sub(start))
	}
}
