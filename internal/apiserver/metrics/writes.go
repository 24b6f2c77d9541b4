package metrics

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"
)

// UnknownResource replaces the resource name if the API server's metrics do not include it, as
// before Kubernetes 1.32.
const UnknownResource = "(unknown resource)"

// resourceName matches RESOURCE or RESOURCE.GROUP.
var resourceName = regexp.MustCompile(`^[a-z0-9][-a-z0-9.]{0,316}$`)

// operations counts the successful storage operations on one resource since the API server started.
type operations struct {
	// writes and reads have a positive count for each provider, named as in ResourceWrites.
	writes, reads map[string]float64
}

func (o operations) hasPlaintextWrites() bool { return o.writes[IdentityProvider] > 0 }

func (o operations) hasEncryptedWrites() bool { return hasEncryption(o.writes) }

func hasEncryption(counts map[string]float64) bool {
	for provider := range counts {
		if provider != IdentityProvider {
			return true
		}
	}
	return false
}

func resourceLabel(m *dto.Metric) string {
	if resource := labelValue(m, "resource"); resourceName.MatchString(resource) {
		return resource
	}
	return UnknownResource
}

func countOperations(f *dto.MetricFamily) map[string]operations {
	resources := map[string]operations{}
	for _, m := range f.GetMetric() {
		if labelValue(m, "status") != "OK" {
			continue
		}
		resource, prefix := resourceLabel(m), labelValue(m, "transformer_prefix")
		provider, isEncrypted := strings.CutPrefix(strings.TrimSuffix(prefix, ":"), "k8s:enc:")
		isWrite := labelValue(m, "transformation_type") == "to_storage"
		counts, count := resources[resource], m.GetUntyped().GetValue()
		if counts.writes == nil {
			counts.writes, counts.reads = map[string]float64{}, map[string]float64{}
		}
		byProvider := counts.reads
		if isWrite {
			byProvider = counts.writes
		}
		switch {
		case count <= 0:
		case isEncrypted:
			byProvider[provider] += count
		case prefix == "" || prefix == IdentityProvider:
			byProvider[IdentityProvider] += count
		}
		resources[resource] = counts
	}
	return resources
}

// Facts returns the facts that a single scrape shows. A reload does not reset the write counters,
// so plaintext writes are undated if the API server has reloaded its EncryptionConfiguration.
func (s *Snapshot) Facts() APIServerFacts {
	facts := APIServerFacts{
		ConfigurationHash:        s.ConfigurationHash,
		KeyIDHashes:              s.KeyIDHashes,
		WriteKeyIDHashes:         s.WriteKeyIDHashes,
		ProviderKeys:             s.ProviderKeys,
		HasUnattributedPlaintext: s.hasUnattributedPlaintext(),
		Writes:                   s.describeWrites(nil),
		OmitsSecrets:             s.hasOmittedSecretsSinceStart(),
		IsReloadFailing:          s.isReloadFailing(),
	}
	if s.reloadedAt == 0 {
		facts.PlaintextResources = s.plaintextResources()
	} else {
		facts.UndatedPlaintextResources = slices.DeleteFunc(s.plaintextResources(), s.wasEncryptedSinceReload)
	}
	if len(s.WriteKeyIDHashes) > 0 {
		facts.UnprovenResources = slices.DeleteFunc(append([]string{"secrets"}, facts.UndatedPlaintextResources...), s.MayEncrypt)
	}
	facts.UnreadableResources, facts.UndatedUnreadableResources = s.dateFailedReads()
	return facts
}

// wasEncryptedSinceReload reports whether there was an encrypted write since the last reload, and no
// other resource can account for it.
func (s *Snapshot) wasEncryptedSinceReload(resource string) bool {
	for other, counts := range s.resources {
		if counts.hasEncryptedWrites() != (other == resource) {
			return false
		}
	}
	return len(s.WriteKeyIDHashes) > 0
}

// plaintextResources returns the sorted names of the resources that should be encrypted but were
// written in plaintext at any time since the API server started.
func (s *Snapshot) plaintextResources() []string {
	var names []string
	for resource, counts := range s.resources {
		if counts.hasPlaintextWrites() && s.isEncryptionExpected(resource) {
			names = append(names, resource)
		}
	}
	slices.Sort(names)
	return names
}

// hasUnattributedPlaintext reports whether the API server counted plaintext writes and names no
// resource at all. One that names resources omits the name only for its internal writes, such as
// IP address allocations, which cannot be Secrets.
func (s *Snapshot) hasUnattributedPlaintext() bool {
	return len(s.resources) == 1 && s.resources[UnknownResource].hasPlaintextWrites()
}

// isEncryptionExpected distinguishes faults from resources that the configuration intentionally
// excludes from a wildcard, whose writes the API server counts in the same way.
func (s *Snapshot) isEncryptionExpected(resource string) bool {
	if resource == UnknownResource {
		return len(s.WriteKeyIDHashes) == 0
	}
	counts := s.resources[resource]
	return resource == "secrets" || counts.hasEncryptedWrites() || hasEncryption(counts.reads)
}

// WriteTracker compares consecutive snapshots of one API server to attribute writes to the loaded
// EncryptionConfiguration. The zero value is ready to use. It is not safe for concurrent use.
type WriteTracker struct {
	previous Snapshot
	// providers maps a resource to the provider with which the loaded configuration writes it, or to "".
	providers map[string]string
	omission  omissionTracker
}

// Update records s and returns its facts. A resource is in PlaintextResources from a plaintext
// write under the loaded configuration until the API server encrypts it, reloads or restarts.
// Undated writes are omitted, because a later call reports the resource if they continue.
func (t *WriteTracker) Update(s *Snapshot) APIServerFacts {
	if s.startedAt != t.previous.startedAt {
		*t = WriteTracker{}
	}
	reloaded := s.reloadedAt != t.previous.reloadedAt
	providers := map[string]string{}
	for resource, counts := range s.resources {
		providers[resource] = nextWriteProvider(t.providers[resource], t.previous.resources[resource], counts, reloaded)
	}
	omitsSecrets := t.omission.update(&t.previous, s)
	t.previous, t.providers = *s, providers
	facts := s.Facts()
	facts.OmitsSecrets = facts.OmitsSecrets || omitsSecrets
	facts.PlaintextResources = slices.DeleteFunc(s.plaintextResources(),
		func(resource string) bool { return providers[resource] != IdentityProvider })
	facts.UndatedPlaintextResources = nil
	facts.Writes = s.describeWrites(providers)
	return facts
}

// nextWriteProvider relies on the fact that one configuration writes a resource with only one
// provider. A write with a provider other than the known one therefore belongs to a new
// configuration. Any other write in an interval with a reload could belong to either configuration.
func nextWriteProvider(known string, before, after operations, reloaded bool) string {
	if reloaded && known == "" {
		return ""
	}
	for _, provider := range append([]string{IdentityProvider}, slices.Sorted(maps.Keys(after.writes))...) {
		if provider != known && after.writes[provider] > before.writes[provider] {
			return provider
		}
	}
	if reloaded {
		return ""
	}
	return known
}
