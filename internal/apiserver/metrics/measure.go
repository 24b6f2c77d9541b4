package metrics

import (
	"maps"
	"slices"
	"strings"
)

// maxSampledResources limits the requests for a configuration that encrypts all resources.
const maxSampledResources = 8

// Sample is the outcome of a client's attempt to read a resource between two scrapes.
type Sample int

// Values of Sample.
const (
	SampleSkipped  Sample = iota // the read was denied, incomplete or not attempted
	SampleEmpty                  // the resource has no objects
	SampleNewest                 // the most recently written object was read from etcd
	SampleOutdated               // like SampleNewest, but an object that no longer exists may have been written later
	SampleFailed                 // the API server could not decode a stored object
)

func (s Sample) hasReadObject() bool { return s == SampleNewest || s == SampleOutdated }

// IsSameProcess reports whether both snapshots come from one run of one API server.
func (s *Snapshot) IsSameProcess(other *Snapshot) bool {
	return s.startedAt == other.startedAt && s.IDHash == other.IDHash
}

// HasKMSWrites reports whether a KMS v2 provider has encrypted an object since the last reload. Unlike
// WriteKeyIDHashes, it includes providers that no longer respond.
func (s *Snapshot) HasKMSWrites() bool { return s.lastKMSWriteAt > s.reloadedAt }

// MayEncrypt reports whether a provider that has encrypted an object since the last reload can be the
// one that writes resource. A KMS v2 provider's name belongs to only one resource group, so the provider
// must have read or written the resource. Before Kubernetes 1.34, the counters do not always name it.
func (s *Snapshot) MayEncrypt(resource string) bool {
	counts := s.resources[resource]
	return slices.ContainsFunc(s.writeProviders, func(provider string) bool {
		return s.ConfigurationHash == "" || counts.writes[provider] > 0 || counts.reads[provider] > 0
	})
}

// HasReloaded reports whether the API server has loaded another EncryptionConfiguration since it started.
func (s *Snapshot) HasReloaded() bool { return s.reloadedAt > 0 }

// ListUndecided returns the resources that a client should read before it calls Measure. It is empty
// if a second scrape would add nothing to Facts.
func (s *Snapshot) ListUndecided() []string {
	facts := s.Facts()
	resources := slices.Concat(facts.UndatedPlaintextResources, facts.UndatedUnreadableResources)
	writesSecrets := slices.ContainsFunc(facts.Writes, func(w ResourceWrites) bool { return w.Resource == "secrets" })
	// A reload can remove a provider that older objects need, and does not refill the watch cache.
	if len(resources) == 0 && writesSecrets && s.reloadedAt == 0 {
		return nil
	}
	resources = slices.DeleteFunc(resources, func(resource string) bool { return resource == "secrets" || resource == UnknownResource })
	resources = append([]string{"secrets"}, slices.Compact(slices.Sorted(slices.Values(resources)))...)
	return resources[:min(len(resources), maxSampledResources)]
}

// Measure returns the facts in two scrapes that are seconds apart, and in the reads that a client made
// between them. It dates the counters for a caller that cannot follow them for minutes:
//
//   - Failed reads are current if they continue. An API server retries a failed watch every second.
//   - Plaintext writes have ended if the resource's newest object is encrypted and was the last one to be
//     written, or if it has none.
//
// after is nil if there was no second scrape. A scrape of another process is ignored.
func Measure(before, after *Snapshot, samples map[string]Sample) APIServerFacts {
	facts := before.Facts()
	if after != nil && after.IsSameProcess(before) {
		facts = after.Facts()
		facts.UnreadableResources, facts.UndatedUnreadableResources = findContinuedFailures(before, after), nil
		facts.OmitsSecrets = facts.OmitsSecrets || samples["secrets"].hasReadObject() && hasOmittedSecretsBetween(before, after)
		for _, resource := range slices.Sorted(maps.Keys(samples)) {
			facts.applySample(resource, samples[resource], findNewReads(before.resources[resource], after.resources[resource]))
		}
	}
	for resource, sample := range samples {
		if sample == SampleFailed {
			facts.UnreadableResources = append(facts.UnreadableResources, resource)
		}
	}
	facts.UnreadableResources = slices.Compact(slices.Sorted(slices.Values(facts.UnreadableResources)))
	if len(facts.UnreadableResources) > 1 { // the watch cache counts the same failures without a name
		facts.UnreadableResources = slices.DeleteFunc(facts.UnreadableResources, func(r string) bool { return r == UnknownResource })
	}
	return facts
}

// findNewReads returns the sorted providers that decoded an object between two scrapes.
func findNewReads(before, after operations) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(after.reads)), func(provider string) bool {
		return after.reads[provider] <= before.reads[provider]
	})
}

// applySample updates the facts about a resource from the providers that read it during a sample.
func (f *APIServerFacts) applySample(resource string, sample Sample, providers []string) {
	isConclusive := sample.hasReadObject() && len(providers) > 0
	if !isConclusive && sample != SampleEmpty {
		return
	}
	isUndated := slices.Contains(f.UndatedPlaintextResources, resource)
	if sample != SampleOutdated {
		f.UndatedPlaintextResources = slices.DeleteFunc(f.UndatedPlaintextResources, func(r string) bool { return r == resource })
	}
	if !isConclusive {
		return
	}
	if slices.Contains(providers, IdentityProvider) && (isUndated || resource == "secrets") {
		f.PlaintextReadResources = append(f.PlaintextReadResources, resource)
	}
	i, isWritten := slices.BinarySearchFunc(f.Writes, resource, func(w ResourceWrites, r string) int { return strings.Compare(w.Resource, r) })
	switch {
	case !isWritten:
		f.Writes = slices.Insert(f.Writes, i, ResourceWrites{Resource: resource, Providers: providers, IsUndated: true})
	case f.Writes[i].IsUndated:
		f.Writes[i].Providers = providers
	}
}
