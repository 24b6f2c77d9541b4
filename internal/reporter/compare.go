package reporter

import (
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

// placeholderTime replaces non-empty timestamps before a comparison.
const placeholderTime = report.Time("set")

// hasSameContent reports whether two statuses are equal apart from their timestamps. It does not
// modify its arguments.
func hasSameContent(a, b v1alpha1.KMSNodeReportStatus) bool {
	x, y := a.DeepCopy(), b.DeepCopy()
	normalizeTimestamps(x)
	normalizeTimestamps(y)
	// Semantic equality treats nil and empty lists alike, as an API round trip does.
	return equality.Semantic.DeepEqual(x, y)
}

// normalizeTimestamps masks the timestamps that advance on an idle node. For optional ones in the
// report, it preserves whether they are set.
func normalizeTimestamps(s *v1alpha1.KMSNodeReportStatus) {
	s.ObservedAt = nil
	for i := range s.Conditions {
		// The transition time changes only with the condition's status, which is compared.
		s.Conditions[i].LastTransitionTime.Reset()
	}
	r := s.Report
	if r == nil {
		return
	}
	r.GeneratedAt = ""
	o := &r.Observations
	times := []*report.Time{&o.Metadata.ProbedAt, &o.Metadata.ValidatedAt, &o.DeepProbe.ProbedAt, &o.State.ConfirmedAt}
	if r.Rotation.Pending != nil { // the estimate is recomputed for each report
		times = append(times, &r.Rotation.Pending.EstimatedPromotion)
	}
	if r.Usage != nil {
		times = append(times, &r.Usage.LastStatusAt)
	}
	for _, t := range times {
		if *t != "" {
			*t = placeholderTime
		}
	}
	if o.Metadata.Seen != nil {
		o.Metadata.Seen.At = ""
	}
}
