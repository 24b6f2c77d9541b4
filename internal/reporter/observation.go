package reporter

import (
	"context"
	"slices"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

// observation is the result of one poll of the report socket and the API server's metrics.
type observation struct {
	// startedAt is when the poll began, so the data is at least this recent.
	startedAt time.Time
	// Exactly one of report and providerFailure is non-nil.
	report          *report.NodeReport
	providerFailure *fetchFailure
	// plans has one entry per selected version, in order. It is empty if report is nil.
	plans []v1alpha1.NodeRetirement
	// apiServerScraper and scrapeFailure are the result of the scrape. Both are nil if scraping is
	// disabled.
	apiServer     *v1alpha1.APIServerReport
	scrapeFailure *fetchFailure
}

// Reasons for problems that the reporter generates. They use snake_case like the provider's.
const (
	problemPlanUnavailable = "plan_unanswered"
	problemRegistryChanged = "registry_moved"
)

// maxObserveAttempts limits the attempts to read a report with consistent plans.
const maxObserveAttempts = 3

// observe fetches the report and the plan of each possible retirement. It retries if the registry
// changes between the requests, and replaces any plan that remains inconsistent with a problem.
func (s *socketClient) observe(ctx context.Context) observation {
	var o observation
	for range maxObserveAttempts {
		o = s.observeOnce(ctx)
		if o.providerFailure != nil || o.isConsistent() {
			break
		}
	}
	for i := range o.plans {
		if p := &o.plans[i]; !o.isPlanConsistent(p.Plan) {
			*p = newProblemEntry(p.BeforeVersion, problemRegistryChanged,
				"the provider's registry changed while the plan was being read", "wait for the next report")
		}
	}
	return o
}

func (s *socketClient) observeOnce(ctx context.Context) observation {
	o := observation{startedAt: time.Now()}
	if o.report, o.providerFailure = s.fetchReport(ctx); o.providerFailure != nil {
		return o
	}
	var timeout *fetchFailure
	for _, before := range selectPlanVersions(o.report) {
		entry := v1alpha1.NodeRetirement{BeforeVersion: before}
		failure := timeout
		if failure == nil {
			entry.Plan, entry.Problem, failure = s.fetchRetirementPlan(ctx, before)
		}
		if failure != nil {
			entry = newProblemEntry(before, problemPlanUnavailable,
				"the provider returned its report but not this plan: "+failure.message,
				"check the provider log on this node; the reporter retries with the next report")
			if failure.reason == reasonTimeout {
				// Skip the remaining versions, which would each time out too.
				timeout = failure
			}
		}
		o.plans = append(o.plans, entry)
	}
	return o
}

// isConsistent reports whether all plans were computed from the reported registry.
func (o observation) isConsistent() bool {
	return !slices.ContainsFunc(o.plans, func(p v1alpha1.NodeRetirement) bool { return !o.isPlanConsistent(p.Plan) })
}

func (o observation) isPlanConsistent(p *report.RetirementPlan) bool {
	if p == nil {
		return true
	}
	r := o.report
	return r.Registry != nil && p.StateHash == r.Registry.StateHash && p.ActiveKeyIDHash == r.ActiveKey.KeyIDHash
}

// newProblemEntry returns an entry that explains why there is no plan. Callers pass messages well
// below the length limit of a report.Problem.
func newProblemEntry(before int32, reason, message, nextStep string) v1alpha1.NodeRetirement {
	return v1alpha1.NodeRetirement{BeforeVersion: before, Problem: &report.Problem{
		APIVersion: report.APIVersion, Kind: report.KindProblem, Reason: reason, Message: message, NextStep: nextStep,
	}}
}
