package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/baokms/baokms/api/report"
)

// rule implements one check, with either evaluateNode or evaluateCluster. Both return false if the
// facts that they need are missing.
type rule struct {
	id CheckID
	// passed describes a pass, and requires names the facts that the check needs.
	passed, requires string
	evaluateNode     func(Facts, Node) ([]Finding, bool)
	evaluateCluster  func(Facts) ([]Finding, bool)
}

const (
	providerFacts = "the provider's report"
	readyzFacts   = "the API server's " + ReadinessPath
	metricsFacts  = "the API server's metrics"
	scanFacts     = "a scan of etcd"
)

var rules = []rule{
	{id: CheckProviderStartup, evaluateNode: checkStartup, requires: "the provider's files on the node",
		passed: "the provider can log in with its files and use the key"},
	{id: CheckProviderReady, evaluateNode: checkProviderReady, requires: providerFacts,
		passed: "the provider is ready"},
	{id: CheckProviderDecryption, evaluateNode: checkDecryptions, requires: providerFacts,
		passed: "the provider has no unresolved decryption failure from the last five minutes"},
	{id: CheckTransitMinimum, evaluateNode: checkMinimum, requires: "the provider's registry and the key's metadata",
		passed: "min_decryption_version agrees with the retired versions"},
	{id: CheckAPIServerKMS, evaluateNode: checkKMSHealth, requires: readyzFacts,
		passed: "no KMS health check of the API server fails"},
	{id: CheckAPIServerReady, evaluateNode: checkAPIServerReady, requires: readyzFacts,
		passed: "the API server's other readiness checks pass"},
	{id: CheckAPIServerConfiguration, evaluateNode: checkConfiguration,
		requires: "the metrics of a second API server, or the expected file and the metrics of Kubernetes 1.34 or later",
		passed:   "the API server has loaded the expected EncryptionConfiguration"},
	{id: CheckAPIServerWrites, evaluateNode: checkWrites, requires: metricsFacts + " and a ready provider",
		passed: "the API server has encrypted objects with the provider since it loaded its configuration"},
	{id: CheckAPIServerReads, evaluateNode: checkReads, requires: metricsFacts,
		passed: "the API server shows no recent decryption failure"},
	{id: CheckDataVersions, evaluateNode: checkDataVersions, requires: scanFacts + " and " + providerFacts,
		passed: "the stored objects need only versions that can be decrypted"},
	{id: CheckDataEncrypted, evaluateCluster: checkDataEncrypted, requires: scanFacts,
		passed: "no stored object that should be encrypted is plaintext"},
}

func findRule(id CheckID) rule {
	return rules[slices.IndexFunc(rules, func(r rule) bool { return r.id == id })]
}

// findingIf returns one finding if isFound is true.
func findingIf(isFound bool, reason Reason, details ...string) []Finding {
	if !isFound {
		return nil
	}
	return []Finding{{Reason: reason, Details: details}}
}

func checkStartup(_ Facts, n Node) ([]Finding, bool) {
	if n.Startup == nil {
		return nil, false
	}
	var findings []Finding
	for _, check := range n.Startup.Checks {
		if check.Result == report.Fail || check.Result == report.Unknown {
			findings = append(findings, Finding{Reason: ReasonStartupFails, Result: check.Result, Details: []string{check.ID + ": " + check.Message}})
		}
	}
	return findings, true
}

func checkProviderReady(_ Facts, n Node) ([]Finding, bool) {
	if n.Provider == nil {
		return nil, false
	}
	return findingIf(!n.Provider.IsReady, ReasonProviderNotReady, n.Provider.Reasons...), true
}

// failedLookupClass is the error class of a request for which the provider could not read the key.
const failedLookupClass = "key_metadata_refresh_failed"

func checkDecryptions(_ Facts, n Node) ([]Finding, bool) {
	if n.Provider == nil {
		return nil, false
	}
	var findings []Finding
	for _, failure := range n.Provider.FailedDecryptions {
		reason := n.Provider.findObstacle(failure.Key)
		switch {
		case reason == "" && failure.Retired:
			reason = ReasonVersionRetired
		case reason == ReasonVersionMissing && failure.ErrorClass == failedLookupClass:
			reason = "" // The metadata is stale, and the key may have been rotated since.
		}
		if reason == "" {
			findings = append(findings, Finding{Reason: ReasonDecryptionFailed, Details: []string{failure.ErrorClass}})
			continue
		}
		findings = append(findings, n.Provider.newVersionFinding(reason, failure.Key))
	}
	return findings, true
}

// checkMinimum compares min_decryption_version with the versions that the nodes retain.
func checkMinimum(f Facts, n Node) ([]Finding, bool) {
	if n.Provider == nil || n.Provider.Key == nil || len(n.Provider.Versions) == 0 {
		return nil, false
	}
	minimum := max(1, n.Provider.Key.MinDecryptionVersion)
	if oldest := n.Provider.oldestRetained(); oldest.TransitVersion < minimum {
		return []Finding{{Reason: n.Provider.findObstacle(oldest), Version: oldest.TransitVersion}}, true
	}
	if retired := retiredBefore(f); minimum < retired {
		return []Finding{{Reason: ReasonMinimumTooLow, Version: retired, IsEncryptionMinimumLow: n.Provider.Key.MinEncryptionVersion < retired}}, true
	}
	return nil, true
}

func checkKMSHealth(_ Facts, n Node) ([]Finding, bool) {
	if n.Readiness == nil {
		return nil, false
	}
	return findingIf(n.failsKMSCheck(), ReasonKMSCheckFailed), true
}

func (n Node) failsKMSCheck() bool {
	return n.Readiness != nil && slices.ContainsFunc(n.Readiness.FailedChecks, isKMSCheck)
}

func checkAPIServerReady(_ Facts, n Node) ([]Finding, bool) {
	if n.Readiness == nil {
		return nil, false
	}
	failed := slices.DeleteFunc(slices.Clone(n.Readiness.FailedChecks), isKMSCheck)
	return findingIf(len(failed) > 0, ReasonAPIServerNotReady, failed...), true
}

func checkConfiguration(f Facts, n Node) ([]Finding, bool) {
	loaded := n.configurationHash()
	isExpected := loaded != "" && loaded == f.ConfigurationHash // a file that could not be loaded was reverted
	if n.Metrics != nil && n.Metrics.IsReloadFailing && !isExpected {
		return findingIf(true, ReasonReloadFails), true
	}
	if f.ConfigurationHash != "" {
		return findingIf(loaded != "" && !isExpected, ReasonConfigurationNotLoaded), loaded != ""
	}
	compared := 0
	for _, other := range f.Nodes {
		own, others := describeConfigurations(n, other)
		if own != others {
			return findingIf(true, ReasonConfigurationsDiffer, n.Name+": "+own), true
		}
		if own != "" {
			compared++
		}
	}
	return nil, compared > 1
}

// describeConfigurations returns a comparable description of each loaded EncryptionConfiguration, or two
// empty strings. An API server has no hash before Kubernetes 1.34 or without the file, and then only its
// KMS v2 providers are known.
func describeConfigurations(a, b Node) (string, string) {
	switch {
	case a.configurationHash() != "" && b.configurationHash() != "":
		return fmt.Sprintf("%.15s…", a.configurationHash()), fmt.Sprintf("%.15s…", b.configurationHash())
	case a.describeProviders() != "" && b.describeProviders() != "":
		return a.describeProviders(), b.describeProviders()
	}
	return "", ""
}

// describeProviders returns "" if the providers are unknown. An unhealthy one reports no key.
func (n Node) describeProviders() string {
	if n.Metrics == nil || n.Metrics.ProviderKeys == nil || n.Readiness == nil || n.failsKMSCheck() {
		return ""
	}
	return fmt.Sprintf("KMS v2 providers %q", slices.Sorted(maps.Keys(n.Metrics.ProviderKeys)))
}

func (n Node) configurationHash() string {
	if n.Metrics == nil {
		return ""
	}
	return n.Metrics.ConfigurationHash
}

// checkWrites decides whether the API server encrypts its writes with the provider's active key.
// Evidence of a fault takes precedence over missing facts.
func checkWrites(f Facts, n Node) ([]Finding, bool) {
	provider, server := n.Provider, n.Metrics
	switch {
	case server != nil && len(server.PlaintextResources) > 0:
		return findingIf(true, ReasonPlaintextWrites, server.PlaintextResources...), true
	case provider != nil && provider.IsUnused:
		return findingIf(true, ReasonProviderNotPolled), true
	case server == nil || provider != nil && !provider.IsReady || n.failsKMSCheck():
		// The API server reports no key for an unhealthy provider.
		return nil, false
	case !provider.hasAnyKey(server.KeyIDHashes):
		return findingIf(true, ReasonKeyNotLoaded), true
	case server.OmitsSecrets && f.ConfigurationHash == "": // an expected file can omit them intentionally
		return findingIf(true, ReasonSecretsOmitted), true
	}
	// With the expected file loaded, a scan shows whether earlier plaintext writes still matter.
	isScanned := f.Data != nil && f.ConfigurationHash != "" && f.ConfigurationHash == server.ConfigurationHash
	findings := checkEncryptedWrites(f, n, isScanned)
	if older, found := provider.findInactive(server.KeyIDHashes); found {
		findings = append(findings, Finding{Reason: ReasonOtherKeyInUse, Version: older.TransitVersion})
	}
	return findings, true
}

func checkEncryptedWrites(f Facts, n Node, isScanned bool) []Finding {
	server := n.Metrics
	switch {
	case len(server.PlaintextReadResources) > 0:
		return findingIf(true, ReasonPlaintextRead, server.PlaintextReadResources...)
	case len(server.UndatedPlaintextResources) > 0 && !isScanned:
		finding := Finding{Reason: ReasonUndatedPlaintext, Details: server.UndatedPlaintextResources}
		isProven := server.ConfigurationHash != "" && slices.ContainsFunc(f.Nodes, func(other Node) bool {
			return other.configurationHash() == server.ConfigurationHash && other.hasEncrypted(finding.Details...)
		})
		if !n.hasEncrypted(finding.Details...) && !isProven { // nothing suggests that the reload ended the plaintext writes
			finding.Result = report.Unknown
		}
		return []Finding{finding}
	case !n.hasEncrypted(), f.ConfigurationHash == "" && !n.hasEncrypted("secrets"): // an expected file can omit Secrets
		return findingIf(true, ReasonNoEncryptedWrites)
	}
	return findingIf(server.HasUnattributedPlaintext, ReasonUnattributedPlaintext)
}

// hasEncrypted reports whether the API server has written with the provider since its last reload,
// and that write can have come from the resource group of each given resource.
func (n Node) hasEncrypted(resources ...string) bool {
	return n.Metrics != nil && n.Provider.hasAnyKey(n.Metrics.WriteKeyIDHashes) &&
		!slices.ContainsFunc(resources, func(resource string) bool { return slices.Contains(n.Metrics.UnprovenResources, resource) })
}

func checkReads(_ Facts, n Node) ([]Finding, bool) {
	if n.HasUnreadableSecrets {
		return findingIf(true, ReasonReadsFail, "secrets"), true
	}
	if n.Metrics == nil {
		return nil, false
	}
	if failed := n.Metrics.UnreadableResources; len(failed) > 0 {
		return findingIf(true, ReasonReadsFail, failed...), true
	}
	undated := n.Metrics.UndatedUnreadableResources
	return findingIf(len(undated) > 0, ReasonUndatedReadFailures, undated...), true
}

func checkDataVersions(f Facts, n Node) ([]Finding, bool) {
	if f.Data == nil || n.Provider == nil || n.Provider.Key == nil {
		return nil, false
	}
	var findings []Finding
	for _, key := range f.Data.Keys {
		if reason := n.Provider.findObstacle(key); reason != "" {
			findings = append(findings, n.Provider.newVersionFinding(reason, key))
		}
	}
	return findings, true
}

func checkDataEncrypted(f Facts) ([]Finding, bool) {
	if f.Data == nil {
		return nil, false
	}
	return findingIf(len(f.Data.PlaintextResources) > 0, ReasonPlaintextStored, f.Data.PlaintextResources...), true
}
