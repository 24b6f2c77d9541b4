package metrics

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/baokms/baokms/api/report"
)

// countFailedReads returns the number of values that the API server could not decrypt since it
// started, by resource. It omits resources without failures.
func countFailedReads(f *dto.MetricFamily) map[string]float64 {
	kms, unmatched := map[string]float64{}, map[string]float64{}
	for _, m := range f.GetMetric() {
		status := labelValue(m, "status")
		if labelValue(m, "transformation_type") != "from_storage" || status == "OK" || status == "Canceled" {
			continue
		}
		resource, count := resourceLabel(m), m.GetUntyped().GetValue()
		switch prefix := labelValue(m, "transformer_prefix"); {
		case strings.HasPrefix(prefix, "k8s:enc:kms:"):
			kms[resource] += count
		case prefix == "unknown":
			unmatched[resource] += count
		case strings.HasPrefix(prefix, "k8s:enc:"):
			// Local providers of one type share a prefix, so the API server tries each of them. A provider
			// without the value's key counts a failure and an unmatched prefix, although a later one succeeds.
			unmatched[resource] -= count
		}
	}
	for resource, count := range unmatched {
		if count > 0 {
			kms[resource] += count
		}
	}
	return kms
}

// countCacheInitializations returns how often the API server has filled the watch cache of each
// resource. That succeeds only if it can decrypt every object, and is retried every few seconds.
func countCacheInitializations(f *dto.MetricFamily) map[string]float64 {
	counts := map[string]float64{}
	for _, m := range f.GetMetric() {
		counts[groupResourceLabel(m)] += m.GetUntyped().GetValue()
	}
	return counts
}

// groupResourceLabel returns RESOURCE or RESOURCE.GROUP for a sample of the storage layer. Before
// Kubernetes 1.34, one label holds both, and the requests to etcd name it "type".
func groupResourceLabel(m *dto.Metric) string {
	return strings.TrimSuffix(cmp.Or(labelValue(m, "resource"), labelValue(m, "type"))+"."+labelValue(m, "group"), ".")
}

// dateFailedReads separates the resources that one scrape shows to be unreadable now from those
// whose failures can be of any age. Both results are sorted.
func (s *Snapshot) dateFailedReads() (unreadable, undated []string) {
	// Other resources, such as events, can lack a watch cache by design.
	lacksSecrets := len(s.cacheInitializations) > 0 && s.cacheInitializations["secrets"] == 0
	for _, resource := range slices.Sorted(maps.Keys(s.failedReads)) {
		if lacksSecrets && (resource == "secrets" || resource == UnknownResource) {
			unreadable = append(unreadable, resource)
		} else {
			undated = append(undated, resource)
		}
	}
	return unreadable, undated
}

// findContinuedFailures returns what a ReadTracker reports after two snapshots in quick succession.
func findContinuedFailures(before, after *Snapshot) []string {
	var tracker ReadTracker
	tracker.Update(before, time.Time{})
	return tracker.Update(after, time.Time{})
}

// ReadTracker compares consecutive snapshots of one API server to date its failed reads. The zero
// value is ready to use. It is not safe for concurrent use.
type ReadTracker struct {
	previous Snapshot
	failedAt map[string]time.Time
}

// Update records s, which was scraped at now. It returns the sorted names of the resources that s
// shows to be unreadable, or whose failures increased between two snapshots in the last
// report.FailureWindow. It ignores failures before the first snapshot of a process, and failures up
// to an interval in which the API server read the whole resource. A later call reports the resource
// if they continue.
func (t *ReadTracker) Update(s *Snapshot, now time.Time) []string {
	if t.failedAt == nil || s.startedAt != t.previous.startedAt {
		t.previous, t.failedAt = *s, map[string]time.Time{}
	}
	for resource, count := range s.failedReads {
		switch {
		case s.cacheInitializations[resource] > t.previous.cacheInitializations[resource]:
			delete(t.failedAt, resource)
		case count > t.previous.failedReads[resource]:
			t.failedAt[resource] = now
		}
	}
	t.previous = *s
	maps.DeleteFunc(t.failedAt, func(_ string, at time.Time) bool { return now.Sub(at) >= report.FailureWindow })
	unreadable, _ := s.dateFailedReads()
	return slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(unreadable, maps.Keys(t.failedAt)))))
}
