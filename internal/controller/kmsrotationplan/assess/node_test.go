package assess_test

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// An unreachable provider is not ready even while its last report is valid. Its registry data is
// preserved.
func TestUnreachableProviderIsNotReady(t *testing.T) {
	checkGoldenMessages(t)
	f := newFixture(t).withMinimum(3)
	f.plan.Spec.ReportMaxAge.Duration = 24 * time.Hour
	f.evaluate()
	f.advance(5 * time.Minute)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled)
	setReachable := func(status metav1.ConditionStatus) {
		t.Helper()
		in := f.input()
		reportOf(in, "cp-2").Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionProviderReachable,
			Status: status, Reason: "SocketMissing"}}
		f.evaluateInput(in)
	}
	setReachable(isTrue)
	f.expectConvergedSince(start)
	for range 2 {
		setReachable(isFalse)
		f.expectCondition(v1alpha1.ConditionNodesReporting, isTrue, assess.ReasonAllReporting)
		f.expectCondition(v1alpha1.ConditionConverged, isFalse, assess.ReasonNodesNotReady, "cp-2 (provider_unreachable)", "doctor")
		f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonNotConverged)
		if n := f.node("cp-2"); n.Ready || len(n.Reasons) != 1 || n.Reasons[0] != assess.NodeProviderUnreachable || n.Generation != 7 {
			t.Errorf("node = %+v, want unreachable at generation 7", n)
		}
		if s := &f.plan.Status; s.Summary.Nodes != "2/3" || s.ConvergedSince != nil || !s.EncryptionMinimum.AllowsScan(3) {
			t.Errorf("got nodes %s, convergedSince %v and minimum %+v, want 2/3, nil and a settled minimum",
				s.Summary.Nodes, s.ConvergedSince, s.EncryptionMinimum)
		}
		f.now = f.now.Add(6 * time.Minute)
	}
	setReachable(isTrue)
	f.expectConvergedSince(f.now)
}
