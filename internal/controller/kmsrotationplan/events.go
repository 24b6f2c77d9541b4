package kmsrotationplan

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// maxNoteBytes is the API limit on the length of an Event note.
const maxNoteBytes = 1024

// transition is a condition change that is recorded as an Event.
type transition struct {
	condition metav1.Condition
	// isWarning selects the Warning event type.
	isWarning bool
}

// conditionTransitions returns the condition changes to record, in status order.
func conditionTransitions(old []metav1.Condition, status *v1alpha1.KMSRotationPlanStatus) []transition {
	var result []transition
	for _, c := range status.Conditions {
		if isTransition(meta.FindStatusCondition(old, c.Type), c) {
			result = append(result, transition{c, isWarningTransition(c, meta.IsStatusConditionTrue(old, c.Type), status.Phase)})
		}
	}
	return result
}

// isTransition reports whether the change from old, which can be nil, warrants an Event.
func isTransition(old *metav1.Condition, c metav1.Condition) bool {
	switch {
	case c.Type == v1alpha1.ConditionReconciling:
		return false // Ready or Stalled changes at the same time
	case c.Type == v1alpha1.ConditionRetired:
		return old == nil || old.Reason != c.Reason // an approval and its lapse are both False
	case old == nil:
		return c.Status == metav1.ConditionTrue // a new plan has many unmet conditions
	}
	return old.Status != c.Status
}

// isWarningTransition reports whether the plan stalled, a retirement failed, or a condition stopped
// being True for a cause other than routine progress.
func isWarningTransition(c metav1.Condition, wasTrue bool, phase v1alpha1.Phase) bool {
	switch c.Type {
	case v1alpha1.ConditionStalled:
		return c.Status == metav1.ConditionTrue
	case v1alpha1.ConditionRetired:
		return c.Status == metav1.ConditionFalse && c.Reason != assess.ReasonApproved
	}
	return wasTrue && (phase == v1alpha1.Observing || phase == v1alpha1.Degraded)
}

// emitEvent records an Event for a transition. The Event reason is derived from the condition type
// for easy filtering: Converged, ConvergedFalse or ConvergedUnknown. The condition reason becomes
// the action and the prefix of the note.
func (r *Reconciler) emitEvent(plan *v1alpha1.KMSRotationPlan, t transition) {
	eventType := corev1.EventTypeNormal
	if t.isWarning {
		eventType = corev1.EventTypeWarning
	}
	r.Recorder.Eventf(eventObject(plan, t.condition.Type), nil, eventType, eventReason(t.condition),
		t.condition.Reason, "%s", eventNote(t.condition))
}

// eventObject returns the object that an Event refers to. The recorder merges Events that differ
// only in their notes into a series that keeps the first note, which limits the noise from flapping
// nodes. Approval changes must be recorded individually, so their reference includes the
// resourceVersion.
func eventObject(plan *v1alpha1.KMSRotationPlan, condition string) *v1alpha1.KMSRotationPlan {
	ref := &v1alpha1.KMSRotationPlan{
		TypeMeta:   metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: "KMSRotationPlan"},
		ObjectMeta: metav1.ObjectMeta{Name: plan.Name, UID: plan.UID},
	}
	if condition == v1alpha1.ConditionRetired {
		ref.ResourceVersion = plan.ResourceVersion
	}
	return ref
}

func eventReason(c metav1.Condition) string {
	if c.Status == metav1.ConditionTrue {
		return c.Type
	}
	return c.Type + string(c.Status)
}

// eventNote returns the condition's reason and message, truncated to maxNoteBytes.
func eventNote(c metav1.Condition) string {
	s := c.Reason + ": " + c.Message
	if len(s) <= maxNoteBytes {
		return s
	}
	const suffix = " ... (see the condition)"
	return strings.ToValidUTF8(s[:maxNoteBytes-len(suffix)], "") + suffix
}
