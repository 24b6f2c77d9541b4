package planclient

import (
	"errors"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

func TestRequirementChecksPlans(t *testing.T) {
	now := time.Now()
	var (
		ready    = newPlan("a", 2, v1alpha1.WaitingForNothing, v1alpha1.ConditionReady)
		settling = newPlan("b", 2, v1alpha1.WaitingForTime, v1alpha1.ConditionReconciling)
		manual   = newPlan("a", 2, v1alpha1.WaitingForOperator, v1alpha1.ConditionRewriteSafe)
		stalled  = newPlan("a", 2, v1alpha1.WaitingForRepair, v1alpha1.ConditionStalled)
		retired  = newPlan("a", 3, v1alpha1.WaitingForNothing, v1alpha1.ConditionMinimumSafe)

		isReady = Requirement{Condition: v1alpha1.ConditionReady}
	)
	retired.Status.SafeMinDecryptionVersion = 2
	expired, outdated, failed := ready, ready, ready
	expired.Status.ValidUntil = &metav1.Time{Time: now.Add(-time.Second)}
	outdated.Generation++
	failed.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Message: "cp-2 is down."}}
	rotation := func(version int32) Requirement {
		return Requirement{Condition: v1alpha1.ConditionReady, Version: version}
	}
	minimum := func(version int32) Requirement {
		return Requirement{Condition: v1alpha1.ConditionMinimumSafe, Minimum: version}
	}

	for _, c := range []struct {
		name          string
		requirement   Requirement
		plans         plans
		refusal       string
		needsOperator bool
	}{
		{"no requirement", Requirement{}, plans{expired, stalled}, "", false},
		{"met", isReady, plans{ready}, "", false},
		{"false condition", isReady, plans{failed}, "cp-2", false},
		{"missing condition in the second plan", isReady, plans{ready, settling}, "plan b", false},
		{"expired", isReady, plans{expired}, "stale", false},
		{"outdated", isReady, plans{outdated}, "stale", false},
		{"manual step without a version", isReady, plans{manual}, "Ready", false},
		{"version reached", rotation(2), plans{ready}, "", false},
		{"version passed", rotation(1), plans{ready}, "", false},
		{"version not reached", rotation(3), plans{ready}, "version 3", false},
		{"manual step of an earlier rotation", rotation(3), plans{manual}, "version 3", false},
		{"rotation is settling", rotation(2), plans{settling}, "Ready", false},
		{"rotation with an expired status", rotation(2), plans{expired}, "stale", false},
		{"rotation needs a manual step", rotation(2), plans{manual}, "plan a", true},
		{"rotation has stalled", rotation(2), plans{stalled}, "plan a", true},
		{"condition met before a manual step", Requirement{Condition: v1alpha1.ConditionRewriteSafe, Version: 2}, plans{manual}, "", false},
		{"safe minimum", minimum(2), plans{retired}, "", false},
		{"only an earlier minimum is safe", minimum(3), plans{retired}, "version 2", false},
		{"no minimum is safe", minimum(2), plans{ready}, v1alpha1.ConditionMinimumSafe, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := c.requirement.check(c.plans, now)
			assertRefusal(t, err, c.refusal)
			if got := errors.Is(err, errNeedsOperator); got != c.needsOperator {
				t.Errorf("error %v ends the wait: %t, want %t", err, got, c.needsOperator)
			}
		})
	}
}
