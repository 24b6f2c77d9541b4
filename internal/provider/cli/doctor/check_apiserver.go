package doctor

import (
	"context"
	"strings"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/identity"
)

// Reason codes of the API server checks.
const (
	reasonProviderUnused    = "provider_unused"
	reasonUsageNotReported  = "usage_not_reported"
	reasonMetricsUnreadable = "metrics_unreadable"
	reasonConfigNotLoaded   = "encryption_config_not_loaded"
	reasonPlaintextWrites   = "plaintext_writes"
	reasonNoEncryptedWrites = "no_encrypted_writes"
	reasonUnattributed      = "unattributed_plaintext"
)

const (
	unusedAdvice  = "verify that kube-apiserver is running with --encryption-provider-config, and that the file lists this provider"
	metricsAdvice = "pass the complete output of 'kubectl get --raw /metrics' for this node's API server"
)

// checkAPIServerUsage checks that an API server polls the running provider.
func checkAPIServerUsage(_ context.Context, e *checkEnv) report.Check {
	usage := e.running.usage
	if usage == nil {
		return newUnknown(reasonUsageNotReported, "the running provider is an older version that does not report API server calls",
			"after the provider has been restarted with this version, run this command again")
	}
	idle := usage.Idle.Round(time.Second).String()
	switch {
	case usage.State() == report.UsagePolled:
		return newPass("an API server called Status " + idle + " ago")
	case usage.State() == report.UsageUnknown:
		// A provider starts before its API server, which then polls only about once a minute.
		return newSkip("too early to check: the provider started " + idle + " ago, and no API server has called Status yet")
	case usage.Called:
		return newFailure(reasonProviderUnused,
			"the API server stopped calling the provider "+idle+" ago, and might be storing Secrets unencrypted", unusedAdvice)
	}
	message := "no API server has called the provider since it started " + idle + " ago"
	if e.opts.EncryptionConfig == "" { // During installation, the provider starts first.
		return newWarning(reasonProviderUnused, message, "complete the installation, or "+unusedAdvice)
	}
	return newFailure(reasonProviderUnused, message+", so the EncryptionConfiguration is not in effect", unusedAdvice)
}

// checkAPIServerWrites checks how the API server has stored objects. Only its metrics show this,
// because a KMS v2 provider is not called for individual writes.
func checkAPIServerWrites(ctx context.Context, e *checkEnv) report.Check {
	if e.opts.APIServerMetrics == "" {
		return newSkip("pass --api-server-metrics-file to check whether writes are encrypted")
	}
	in, err := openInput(e.opts.APIServerMetrics)
	if err != nil {
		return newFailure(reasonMetricsUnreadable, "the metrics file does not exist or cannot be read by "+currentUser(),
			metricsAdvice+" on standard input with --api-server-metrics-file -")
	}
	defer in.Close()
	snapshot, err := metrics.Parse(in)
	if err != nil { // Omit the error, which may quote the input.
		return newFailure(reasonMetricsUnreadable, "the API server metrics are empty, truncated or malformed", metricsAdvice)
	}
	return e.diagnoseWrites(ctx, snapshot)
}

func (e *checkEnv) diagnoseWrites(ctx context.Context, snapshot *metrics.Snapshot) report.Check {
	apiServer := snapshot.Facts()
	// Counters survive a reload. Only the loaded file shows whether plaintext writes have ended.
	isFileLoaded := e.encryption != nil && e.encryption.Hash() == snapshot.ConfigurationHash
	if isFileLoaded {
		if checkEncryptionIdentity(ctx, e).Reason == reasonIdentityFirst {
			apiServer.PlaintextResources = append(apiServer.PlaintextResources, apiServer.UndatedPlaintextResources...)
		}
		apiServer.UndatedPlaintextResources = nil
	}
	verdict := metrics.Evaluate(metrics.Facts{Provider: e.providerFacts(), APIServer: &apiServer})
	isOtherFileLoaded := e.encryption != nil && snapshot.ConfigurationHash != "" && !isFileLoaded
	if isOtherFileLoaded && verdict.Result != metrics.NotEncrypting {
		return newFailure(reasonConfigNotLoaded, "the API server has loaded a different EncryptionConfiguration",
			"allow a minute for an automatic reload; otherwise check --encryption-provider-config and the kube-apiserver log")
	}
	return describeVerdict(verdict)
}

// providerFacts describes the running provider, which is ready because socketKMS has passed.
func (e *checkEnv) providerFacts() *metrics.ProviderFacts {
	facts := &metrics.ProviderFacts{
		IsReady:     true,
		IsUnused:    e.running.usage != nil && e.running.usage.State() == report.UsageUnused,
		KeyIDHashes: []string{identity.Hash(e.running.keyID)},
	}
	if e.registry != nil {
		for _, entry := range e.registry.Entries() {
			facts.KeyIDHashes = append(facts.KeyIDHashes, entry.Binding.KeyIDHash())
		}
	}
	return facts
}

// describeVerdict words a verdict. An unknown verdict is a warning if the administrator can get an
// answer by running the command again.
func describeVerdict(verdict metrics.Verdict) report.Check {
	resources := strings.Join(verdict.Resources, ", ")
	switch verdict.Reason {
	case metrics.ReasonEncryptedWrites:
		return newPass("the API server has encrypted objects with this provider since it loaded its configuration")
	case metrics.ReasonPlaintextWrites:
		return newFailure(reasonPlaintextWrites, "the API server writes plaintext: "+resources,
			"list the kms provider first in the EncryptionConfiguration, then rewrite the objects")
	case metrics.ReasonProviderNotPolled:
		return newFailure(reasonProviderUnused, "no API server has called the provider for at least three minutes", unusedAdvice)
	case metrics.ReasonKeyNotLoaded:
		return newFailure(reasonProviderUnused, "the API server's metrics show no key from this provider", unusedAdvice)
	case metrics.ReasonUndatedPlaintext:
		return newWarning(reasonPlaintextWrites,
			"the API server wrote plaintext either before or after its last configuration reload: "+resources,
			"with Kubernetes 1.34 or later, pass --encryption-config; otherwise restart kube-apiserver to reset its counters")
	case metrics.ReasonNoEncryptedWrites:
		return newWarning(reasonNoEncryptedWrites,
			"the API server has not encrypted an object with this provider since it loaded its configuration",
			"create or update a Secret through this API server, then run this command again with new metrics")
	}
	// Both sources were read, so the remaining reason is ReasonUnattributedPlaintext.
	return newUnknown(reasonUnattributed,
		"the API server has made both encrypted and plaintext writes, and does not count them by resource",
		"run 'bao-kms-manager evidence' to check the stored data; unless the EncryptionConfiguration excludes a resource, "+
			"restarting kube-apiserver resets its counters and resolves this check")
}
