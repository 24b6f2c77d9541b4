package assess

import (
	"cmp"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/health"
)

// healthConditions are the kstatus conditions, in status order.
var healthConditions = []string{v1alpha1.ConditionReconciling, v1alpha1.ConditionStalled, v1alpha1.ConditionReady}

// skippedFacts names the faults that a ready plan does not exclude.
const skippedFacts = "The plan does not check " + health.SkippedStoredData + " or " + health.SkippedProviderFiles + "."

// setNextStep records the step and derives the health conditions from it. Exactly one is True.
func (e *evaluation) setNextStep(step *v1alpha1.NextStep, phase v1alpha1.Phase) {
	step.Message, step.Since = truncateMessage(joinSentences(step.Message, e.describeInterruption())), new(e.stepSince(step.Reason))
	e.next, e.phase = step, phase

	ready := conditionResult{metav1.ConditionFalse, step.Reason, step.Message}
	reconciling := conditionResult{metav1.ConditionFalse, string(phase), "No work is in progress."}
	stalled := conditionResult{metav1.ConditionFalse, string(phase), "No persistent failure was observed."}
	switch step.WaitingFor {
	case v1alpha1.WaitingForNothing:
		ready = conditionResult{metav1.ConditionTrue, string(phase),
			fmt.Sprintf("%s converged on version %d, and no step is required. %s", e.formatAllNodes(), e.key.TransitVersion, skippedFacts)}
	case v1alpha1.WaitingForTime:
		reconciling = conditionResult{metav1.ConditionTrue, ReasonWaitingForTime, step.Message}
	case v1alpha1.WaitingForOperator:
		reconciling = conditionResult{metav1.ConditionTrue, ReasonWaitingForOperator, step.Message}
	case v1alpha1.WaitingForRepair:
		stalled = conditionResult{metav1.ConditionTrue, step.Reason, step.Message}
	}
	e.results[v1alpha1.ConditionReady] = ready
	e.results[v1alpha1.ConditionReconciling] = reconciling
	e.results[v1alpha1.ConditionStalled] = stalled
}

// buildSummary computes the kubectl columns. It counts the nodes that have converged on the newest
// active key.
func (e *evaluation) buildSummary() *v1alpha1.PlanSummary {
	var newest report.Key
	for k := range e.nodesByKey() {
		if cmp.Or(cmp.Compare(k.TransitVersion, newest.TransitVersion), cmp.Compare(newest.KeyIDHash, k.KeyIDHash)) > 0 {
			newest = k
		}
	}
	converged := e.nodeNames(func(n *node) bool { return n.isConvergedOn(newest) })
	return &v1alpha1.PlanSummary{Nodes: fmt.Sprintf("%d/%d", len(converged), len(e.nodes)),
		Retirement: e.summarizeRetirement(), Next: summarizeStep(e.next)}
}

// summarizeRetirement returns the value of the Retirement column.
func (e *evaluation) summarizeRetirement() string {
	switch r := e.retirement; {
	case r == nil:
		return ""
	case e.isTrue(v1alpha1.ConditionRetired):
		return fmt.Sprintf("retired below %d", r.BeforeVersion)
	case e.isRetirementIn(v1alpha1.ApprovalApproved, v1alpha1.ApprovalCompleted):
		return fmt.Sprintf("%d/%d applied", r.NodesApplied, len(e.nodes))
	default:
		return strings.ToLower(string(r.State))
	}
}

// summarizeStep returns the value of the Next column.
func summarizeStep(step *v1alpha1.NextStep) string {
	action := string(step.Action)
	switch {
	case step.Action == v1alpha1.ActionNone:
		return action
	case step.Action == v1alpha1.ActionWait, step.Action == v1alpha1.ActionInvestigate:
		return fmt.Sprintf("%s (%s)", action, step.Reason)
	case step.WaitingFor == v1alpha1.WaitingForNothing:
		return action + " (optional)"
	case step.Node != "":
		return action + " on " + step.Node
	}
	return action
}
