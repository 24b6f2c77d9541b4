package reporter

import (
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

// buildStatus computes the next status from an observation (see docs/design/manager.md). While the
// provider is unreachable, the previous report, observedAt and retirement plans are preserved.
func buildStatus(old *v1alpha1.KMSNodeReport, o observation) v1alpha1.KMSNodeReportStatus {
	failure := o.providerFailure
	next := v1alpha1.KMSNodeReportStatus{APIServer: o.apiServer, Conditions: buildConditions(old, o)}
	if failure != nil {
		next.ObservedAt = old.Status.ObservedAt
		next.Report = old.Status.Report
		next.RetirementPlans = old.Status.RetirementPlans
		return next
	}
	at := metav1.NewTime(o.startedAt).Rfc3339Copy()
	next.ObservedAt = &at
	next.Report = o.report
	next.RetirementPlans = o.plans
	return next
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
