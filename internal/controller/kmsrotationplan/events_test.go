package kmsrotationplan

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

func TestConditionTransitions(t *testing.T) {
	cond := func(conditionType string, s metav1.ConditionStatus) metav1.Condition {
		return metav1.Condition{Type: conditionType, Status: s}
	}
	const yes, no, unknown = metav1.ConditionTrue, metav1.ConditionFalse, metav1.ConditionUnknown
	retired := func(reason string) []metav1.Condition {
		return []metav1.Condition{{Type: "Retired", Status: no, Reason: reason}}
	}
	cases := []struct {
		name         string
		old, current []metav1.Condition
		want         []string
	}{
		{"new plan with no True conditions", nil, []metav1.Condition{cond("Converged", no), cond("Stalled", unknown)}, nil},
		{"a new plan that is converged", nil, []metav1.Condition{cond("Converged", yes)}, []string{"Normal Converged"}},
		{"nothing changes", []metav1.Condition{cond("Converged", yes)}, []metav1.Condition{cond("Converged", yes)}, nil},
		{"False to True", []metav1.Condition{cond("Converged", no)},
			[]metav1.Condition{cond("Converged", yes)}, []string{"Normal Converged"}},
		{"True to False", []metav1.Condition{cond("Converged", yes)}, []metav1.Condition{cond("Converged", no)},
			[]string{"Warning ConvergedFalse"}},
		{"True to Unknown", []metav1.Condition{cond("Converged", yes)}, []metav1.Condition{cond("Converged", unknown)},
			[]string{"Warning ConvergedUnknown"}},
		{"Reconciling", nil, []metav1.Condition{cond("Reconciling", yes)}, nil},
		{"approval", nil, retired(assess.ReasonApproved), []string{"Normal RetiredFalse"}},
		{"lapse", retired(assess.ReasonApproved), retired(assess.ReasonKeyRotated), []string{"Warning RetiredFalse"}},
		{"Unknown to False", []metav1.Condition{cond("Converged", unknown)},
			[]metav1.Condition{cond("Converged", no)}, []string{"Normal ConvergedFalse"}},
		{"stalled", []metav1.Condition{cond("Stalled", no)}, []metav1.Condition{cond("Stalled", yes)}, []string{"Warning Stalled"}},
		{"recovered", []metav1.Condition{cond("Stalled", yes)}, []metav1.Condition{cond("Stalled", no)},
			[]string{"Normal StalledFalse"}},
		{"stalled from the start", nil, []metav1.Condition{cond("Stalled", yes)}, []string{"Warning Stalled"}},
		{"status order is preserved", []metav1.Condition{cond("B", no), cond("A", no)},
			[]metav1.Condition{cond("A", yes), cond("B", yes)}, []string{"Normal A", "Normal B"}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			var got []string
			for _, tr := range conditionTransitions(c.old, &v1alpha1.KMSRotationPlanStatus{Phase: v1alpha1.Observing, Conditions: c.current}) {
				eventType := "Normal "
				if tr.isWarning {
					eventType = "Warning "
				}
				got = append(got, eventType+eventReason(tr.condition))
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("events = %q, want %q", got, c.want)
			}
		})
	}
}

func TestRotationEmitsNoWarnings(t *testing.T) {
	if isWarningTransition(metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse}, true, v1alpha1.Rotating) {
		t.Error("the start of a rotation is a warning")
	}
}

func TestEventNoteTruncation(t *testing.T) {
	if got := eventNote(metav1.Condition{Reason: "Settled", Message: "Example."}); got != "Settled: Example." {
		t.Errorf("eventNote() = %q, want the reason followed by the message", got)
	}
	exact := metav1.Condition{Reason: "R", Message: strings.Repeat("m", maxNoteBytes-3)}
	if got := eventNote(exact); len(got) != maxNoteBytes || strings.Contains(got, "...") {
		t.Errorf("a note at the limit was modified: %d bytes, ending in %q", len(got), got[maxNoteBytes-30:])
	}
	for cut := range 4 { // truncate at every offset within a multibyte character
		got := eventNote(metav1.Condition{Reason: strings.Repeat("R", 1+cut), Message: strings.Repeat("…", maxNoteBytes)})
		if len(got) > maxNoteBytes || !utf8.ValidString(got) || !strings.Contains(got, "… ... (") {
			t.Errorf("incorrect truncation: %d bytes, valid UTF-8 %t, ending in %q", len(got), utf8.ValidString(got), got[len(got)-40:])
		}
	}
}

// Approval changes get individual Events. All other Events are merged into series.
func TestEventObjectIncludesVersionOnlyForApprovals(t *testing.T) {
	plan := &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: "p", UID: "u", ResourceVersion: "9", Generation: 2}}
	for condition, want := range map[string]string{v1alpha1.ConditionRetired: "9",
		v1alpha1.ConditionConverged: "", v1alpha1.ConditionReady: ""} {
		got := eventObject(plan, condition)
		if got.ResourceVersion != want || got.Name != "p" || got.UID != "u" || got.Kind != "KMSRotationPlan" ||
			got.APIVersion != "kms.baokms.io/v1alpha1" {
			t.Errorf("%s: unexpected Event object %+v", condition, got)
		}
	}
}
