package metrics

import dto "github.com/prometheus/client_model/go"

// This file detects an EncryptionConfiguration that does not list Secrets. The API server counts the
// reads and writes of the listed resources only, so it then decodes Secrets without counting them.

// secretActivity holds the samples about Secrets that do not depend on the EncryptionConfiguration.
type secretActivity struct {
	// gets counts the requests to etcd for one Secret, and events the changes that the API server
	// received from etcd and decoded.
	gets, events float64
	// objects is the number of stored Secrets, which the API server updates about once a minute.
	objects float64
}

func countSecretActivity(families map[string]*dto.MetricFamily) secretActivity {
	count := func(family, operation string) (sum float64) {
		for _, m := range families[family].GetMetric() {
			if groupResourceLabel(m) == "secrets" && labelValue(m, "operation") == operation {
				sum += m.GetUntyped().GetValue()
			}
		}
		return sum
	}
	return secretActivity{
		gets:    count(metricEtcdRequests, "get"),
		events:  count(metricEtcdEvents, ""),
		objects: max(count(metricObjects, ""), count(metricStorageObjects, "")),
	}
}

// countReads returns the number of attempts to decode an object of the given resources.
func (s *Snapshot) countReads(resources ...string) (sum float64) {
	for _, resource := range resources {
		sum += s.failedReads[resource]
		for _, count := range s.resources[resource].reads {
			sum += count
		}
	}
	return sum
}

// countPossibleSecretReads includes the reads without a resource name. Before Kubernetes 1.34, those
// of the watch cache have none.
func (s *Snapshot) countPossibleSecretReads() float64 {
	return s.countReads("secrets", UnknownResource)
}

// hasOmittedSecretsSinceStart reports whether the API server has decoded Secrets under its only
// configuration, and has counted none.
func (s *Snapshot) hasOmittedSecretsSinceStart() bool {
	hasDecoded := s.secrets.events > 0 || s.secrets.objects > 0 && s.cacheInitializations["secrets"] > 0
	return hasDecoded && s.reloadedAt == 0 && s.countPossibleSecretReads() == 0 && len(s.resources["secrets"].writes) == 0
}

// hasOmittedSecretsBetween reports whether the API server did not count the Secret that a client got
// between two scrapes. A load balancer can send that request to another API server, so this one must
// have asked etcd for a Secret.
func hasOmittedSecretsBetween(before, after *Snapshot) bool {
	resources := []string{"secrets"}
	if _, hasUnnamed := after.resources[UnknownResource]; hasUnnamed && len(after.resources) == 1 {
		resources = append(resources, UnknownResource) // before Kubernetes 1.32, a client's reads have no name
	}
	return after.secrets.gets > before.secrets.gets && after.countReads(resources...) == before.countReads(resources...)
}

// omissionTracker finds changes of Secrets that the API server has decoded since its last reload without
// counting them. A scrape is not atomic, and can include only one of the two counters of a change. The
// tracker therefore ignores the changes in the first and the last interval without counted reads.
type omissionTracker struct {
	// baseline is the number of events at the end of the first interval, or nil before that.
	baseline *float64
}

// update reports whether the loaded configuration omits Secrets. Both snapshots come from one process.
func (t *omissionTracker) update(previous, s *Snapshot) bool {
	switch {
	case s.reloadedAt != previous.reloadedAt || s.countPossibleSecretReads() != previous.countPossibleSecretReads():
		t.baseline = nil
	case t.baseline == nil:
		t.baseline = new(s.secrets.events)
	default:
		return previous.secrets.events > *t.baseline
	}
	return false
}
