package reporter

import (
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

// buildStatus computes the next status from an observation (see docs/design/manager.md). While the
// provider is unreachable, the previous report, observedAt and retirement plans are preserved.
func buildStatus(old *v1alpha1.KMSNodeReport, o observation, requested []int32) v1alpha1.KMSNodeReportStatus {
	failure := o.providerFailure
	next := v1alpha1.KMSNodeReportStatus{APIServer: o.apiServer, Conditions: buildConditions(old, o)}
	if failure != nil {
		next.ObservedAt = old.Status.ObservedAt
		next.Report = old.Status.Report
		next.RetirementPlans = retainPlans(old.Status.RetirementPlans, requested, failure)
		return next
	}
	at := metav1.NewTime(o.startedAt).Rfc3339Copy()
	next.ObservedAt = &at
	next.Report = o.report
	next.RetirementPlans = o.plans
	return next
}

// retainPlans returns the previous entry for each requested version, or a problem entry if there is
// none.
func retainPlans(old []v1alpha1.NodeRetirement, requested []int32, failure *fetchFailure) []v1alpha1.NodeRetirement {
	var kept []v1alpha1.NodeRetirement
	for _, before := range requested {
		i := slices.IndexFunc(old, func(p v1alpha1.NodeRetirement) bool { return p.BeforeVersion == before })
		if i >= 0 {
			kept = append(kept, old[i])
			continue
		}
		kept = append(kept, newProblemEntry(before, problemProviderUnreachable,
			"the provider is unreachable: "+failure.reason, "see the report's "+v1alpha1.ConditionProviderReachable+" condition"))
	}
	return kept
}

// buildConditions returns the reporter's conditions. APIServerReadable requires scraping to be
// enabled. It omits conditions of other field managers, which server-side apply preserves.
func buildConditions(old *v1alpha1.KMSNodeReport, o observation) []metav1.Condition {
	var set []metav1.Condition
	add := func(name string, c metav1.Condition) {
		c.Type, c.ObservedGeneration, c.LastTransitionTime = name, old.Generation, metav1.NewTime(o.startedAt).Rfc3339Copy()
		if last := meta.FindStatusCondition(old.Status.Conditions, name); last != nil {
			set = append(set, *last)
		}
		meta.SetStatusCondition(&set, c)
	}
	add(v1alpha1.ConditionProviderReachable,
		newFetchCondition(o.providerFailure, reasonResponding, "the provider is responding on its report socket"))
	if o.apiServer != nil || o.scrapeFailure != nil {
		add(v1alpha1.ConditionAPIServerReadable,
			newFetchCondition(o.scrapeFailure, metricsRead, "the metrics of the node's API server were read successfully"))
	}
	add(v1alpha1.ConditionAPIServerEncrypting, newEncryptingCondition(o.report, o.apiServer))
	return set
}

// newFetchCondition returns a False condition for a failure, and otherwise a True one with the given
// reason and message.
func newFetchCondition(failure *fetchFailure, reason, message string) metav1.Condition {
	if failure != nil {
		return metav1.Condition{Status: metav1.ConditionFalse, Reason: failure.reason, Message: failure.message}
	}
	return metav1.Condition{Status: metav1.ConditionTrue, Reason: reason, Message: message}
}
