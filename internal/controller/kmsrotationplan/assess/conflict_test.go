package assess_test

import (
	"testing"
	"time"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

func TestAppliedWithoutApproval(t *testing.T) {
	checkGoldenMessages(t)
	f := newSettledFixture(t)
	manifest := f.generate(3, f.scan())
	f.nodes["cp-2"].retire(3)
	for range 2 {
		f.advance(30 * time.Second)
		f.expectCondition(v1alpha1.ConditionStalled, isTrue, assess.ReasonAppliedWithoutApproval, "cp-2", "restore-versions")
	}
	f.setRetirement(manifest)
	f.evaluate()
	f.expectApplyOn("cp-1")
}

func TestStaleCacheIsNotTreatedAsRegression(t *testing.T) {
	checkGoldenMessages(t)
	f := newFixture(t)
	old := f.input()
	f.evaluate()
	f.now = f.now.Add(30 * time.Second)
	for _, m := range f.nodes {
		m.save("more")
	}
	f.sendHeartbeats()
	f.evaluate()
	old.Plan, old.Now = f.plan.DeepCopy(), f.now
	f.evaluateInput(old)
	f.expectCondition(v1alpha1.ConditionNodesReporting, isFalse, assess.ReasonReportsUnusable)
	f.expectCondition(v1alpha1.ConditionStalled, isFalse, string(v1alpha1.Observing))
}

// The most severe conflict supplies the reason, and the message includes all of them.
func TestStalledReportsAllConflicts(t *testing.T) {
	checkGoldenMessages(t)
	f := newApprovedFixture(t)
	m := f.nodes["cp-2"]
	m.keySeed, m.generation, m.history = "other", 2, "other"
	f.advance(30 * time.Second)
	f.expectCondition(v1alpha1.ConditionStalled, isTrue, assess.ReasonNodesDiverged, "cp-2 (version 3")
}
