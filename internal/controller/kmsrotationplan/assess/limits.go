package assess

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

// MaxNodes is the maximum number of nodes in a plan, whether listed or selected. A larger status
// would exceed the object size limit.
const MaxNodes = 1000

// TooLarge returns the fallback status to write after the API server rejects a status as too large.
func TooLarge(in Input) Output {
	return skipEvaluation(in, ReasonStatusTooLarge, fmt.Sprintf(
		"The plan was not evaluated: the status of %d nodes exceeds the API server's object size "+
			"limit. Split it into plans with fewer nodes.", len(in.Nodes)))
}

func tooManyNodes(in Input) Output {
	return skipEvaluation(in, ReasonTooManyNodes, fmt.Sprintf(
		"The plan was not evaluated: the selector matches %d nodes, but the limit is %d. Narrow "+
			"spec.nodes.selector or create several plans.", len(in.Nodes), MaxNodes))
}

// NodesUnreadable returns the status of a plan with a selector when the manager cannot list Nodes.
func NodesUnreadable(in Input) Output {
	return skipEvaluation(in, ReasonNodesUnreadable,
		"The plan was not evaluated: the manager cannot list Nodes for spec.nodes.selector. Grant "+
			"it permission to list and watch Nodes, or use spec.nodes.names.")
}

// SelectorInvalid returns the status of a plan whose selector passed CRD validation but cannot be
// parsed.
func SelectorInvalid(in Input, cause error) Output {
	return skipEvaluation(in, ReasonSelectorInvalid,
		fmt.Sprintf("The plan was not evaluated: spec.nodes.selector is invalid: %s. Correct the selector.", sanitizeText(cause.Error())))
}

// skipEvaluation returns a status that explains why the plan was not evaluated. It preserves the
// key history and retirement state needed to detect regressions and invalidated approvals; these
// fit because they were already stored. The settle timer and the encryption minimum are reset, and
// unfinished migrations are stopped, because nothing checks them.
func skipEvaluation(in Input, reason, message string) Output {
	e := newEvaluation(in)
	cause := conditionResult{metav1.ConditionUnknown, reason, message}
	for _, c := range conditionRules {
		e.results[c.name] = cause
	}
	e.rewrite = e.interruptRewrite()
	e.setNextStep(newRepairStep(cause, v1alpha1.ActionInvestigate, e.showPlanCommand()), v1alpha1.Degraded)
	previous := e.prev.DeepCopy()
	s := v1alpha1.KMSRotationPlanStatus{
		ObservedGeneration:        in.Plan.Generation,
		Phase:                     e.phase,
		Next:                      e.next,
		Rewrite:                   previous.Rewrite,
		Retirement:                previous.Retirement,
		VerifiedConfigurationHash: previous.VerifiedConfigurationHash,
		VerifiedResources:         previous.VerifiedResources,
		RetiredBefore:             previous.RetiredBefore,
		LapsedDigests:             previous.LapsedDigests,
		History:                   previous.History,
		Summary:                   &v1alpha1.PlanSummary{Next: summarizeStep(e.next)},
		Conditions:                e.buildConditions(),
	}
	if len(in.Nodes) > 0 {
		s.Summary.Nodes = fmt.Sprintf("0/%d", len(in.Nodes))
	}
	for _, n := range previous.Nodes {
		s.Nodes = append(s.Nodes, lastKnownState(n))
	}
	out := e.renewStatus(s)
	out.MigrationsToStop = e.rewrite.toStop
	return out
}

// interruptRewrite returns the state of the rewrite of a plan that is not evaluated.
func (e *evaluation) interruptRewrite() *rewrite {
	r := &rewrite{}
	for _, m := range e.migrator.Migrations {
		if e.isUnfinished(m) {
			r.toStop = append(r.toStop, MigrationRef{Name: m.Name, UID: m.UID})
		}
	}
	if e.plan.Spec.Rewrite == nil || e.prev.Rewrite == nil || e.migrator.UnavailableReason != "" {
		return r
	}
	for _, p := range e.prev.Rewrite.Resources {
		if p.State != "" && !hasEnded(p.State) {
			r.interrupted = append(r.interrupted, p.Resource)
		}
	}
	return r
}

// lastKnownState returns the fields to retain for an unobserved node: its key and registry
// data, but not its health.
func lastKnownState(n v1alpha1.NodeStatus) v1alpha1.NodeStatus {
	return v1alpha1.NodeStatus{Name: n.Name, RotationState: string(report.RotationUnknown),
		KeyIDHash: n.KeyIDHash, TransitVersion: n.TransitVersion, Generation: n.Generation, StateHash: n.StateHash,
		ProviderVersion: n.ProviderVersion, LastSeen: n.LastSeen.DeepCopy(), OldestVersion: n.OldestVersion}
}
