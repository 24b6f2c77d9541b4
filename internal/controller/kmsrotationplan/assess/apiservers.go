package assess

import (
	"fmt"
	"maps"
	"slices"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/apiserver/metrics"
)

// This file contains the rules for the APIServersAgree condition, which compares API server metrics
// with provider reports.

// EvaluateEncryption returns the verdict on a node's API server from the two parts of its
// KMSNodeReport. An argument is nil if that part is missing or invalid.
func EvaluateEncryption(provider *report.NodeReport, apiServer *v1alpha1.APIServerReport) metrics.Verdict {
	var facts metrics.Facts
	if provider != nil {
		facts.Provider = &metrics.ProviderFacts{
			IsReady:     provider.Readiness.Ready,
			IsUnused:    provider.Usage.IsUnused(),
			KeyIDHashes: provider.KeyIDHashes(),
		}
	}
	if apiServer != nil {
		facts.APIServer = &metrics.APIServerFacts{
			KeyIDHashes:              apiServer.KeyIDHashes,
			WriteKeyIDHashes:         apiServer.WriteKeyIDHashes,
			PlaintextResources:       apiServer.PlaintextResources,
			HasUnattributedPlaintext: apiServer.UnattributedPlaintext,
		}
	}
	return metrics.Evaluate(facts)
}

func (n *node) evaluateEncryption() metrics.Verdict {
	if !n.hasValidReport() {
		return EvaluateEncryption(nil, n.apiServer)
	}
	current := *n.report
	current.Readiness.Ready = n.status.Ready // false if the provider has since become unreachable
	return EvaluateEncryption(&current, n.apiServer)
}

// nodesWithVerdict returns the names of the nodes whose verdict has one of the given reasons.
func (e *evaluation) nodesWithVerdict(reasons ...metrics.Reason) []string {
	return e.nodeNames(func(n *node) bool { return slices.Contains(reasons, n.evaluateEncryption().Reason) })
}

// providerUnused matches if no API server uses a node's provider.
func providerUnused(e *evaluation) (reason, message string) {
	return ReasonProviderUnused, sentenceEndingIn("The API server is not using the provider on",
		e.nodesWithVerdict(metrics.ReasonProviderNotPolled, metrics.ReasonKeyNotLoaded),
		"Secrets might be stored unencrypted. Verify that kube-apiserver is running with "+
			"--encryption-provider-config, and that the file lists this provider.")
}

// plaintextWrites matches if an API server stores resources unencrypted, in which case a rewrite
// would decrypt them.
func plaintextWrites(e *evaluation) (reason, message string) {
	var names []string
	for _, n := range e.nodes {
		if verdict := n.evaluateEncryption(); verdict.Reason == metrics.ReasonPlaintextWrites {
			names = append(names, fmt.Sprintf("%s (%s)", n.name, sanitizeText(formatList(verdict.Resources))))
		}
	}
	return ReasonPlaintextWrites, sentenceEndingIn("Do not rewrite yet. The API server writes plaintext on", names,
		"List the kms provider first in its EncryptionConfiguration.")
}

// otherKeyInUse matches if an API server does not encrypt with the nodes' common key.
func otherKeyInUse(e *evaluation) (reason, message string) {
	if e.key == nil {
		return "", ""
	}
	var names []string
	for _, n := range e.nodes {
		if other := n.describeAPIServerMismatch(*e.key); other != "" {
			names = append(names, fmt.Sprintf("%s (%s)", n.name, other))
		}
	}
	return ReasonOtherKeyInUse,
		sentenceEndingIn(fmt.Sprintf("Do not rewrite yet. The nodes have converged on %s, "+
			"but the API server has a different key on", formatKey(*e.key)), names,
			"Wait for the API server to poll its provider, which it does about once a minute. If this "+
				"persists, verify that its EncryptionConfiguration references the provider's socket and "+
				"check its log for KMS errors.")
}

// describeAPIServerMismatch describes the key that the node's API server uses instead of active. It
// returns "" if the keys match or metrics are unavailable. Keys that are not in the registry belong
// to another provider, regardless of their name in the EncryptionConfiguration.
func (n *node) describeAPIServerMismatch(active report.Key) string {
	if n.apiServer == nil {
		return ""
	}
	for _, s := range n.report.Snapshots {
		if s.KeyIDHash != active.KeyIDHash && slices.Contains(n.apiServer.KeyIDHashes, s.KeyIDHash) {
			return formatKey(s.Key)
		}
	}
	return ""
}

// apiServerEncryptsBelow reports whether the node's API server encrypts with a version below
// before.
func (n *node) apiServerEncryptsBelow(before int32) bool {
	return n.apiServer != nil && slices.ContainsFunc(n.report.Snapshots, func(s report.Snapshot) bool {
		return s.TransitVersion < int(before) && slices.Contains(n.apiServer.KeyIDHashes, s.KeyIDHash)
	})
}

// configurationsDiffer matches if the API servers have loaded different EncryptionConfigurations,
// in which case one might write data that the others cannot read.
func configurationsDiffer(e *evaluation) (reason, message string) {
	groups := e.groupNodes(func(n *node) string {
		if n.apiServer == nil {
			return ""
		}
		return n.apiServer.ConfigurationHash
	})
	if len(groups) < 2 {
		return "", ""
	}
	var parts []string
	for _, hash := range slices.Sorted(maps.Keys(groups)) {
		parts = append(parts, fmt.Sprintf("%s: %.15s….", formatList(groups[hash]), sanitizeText(hash)))
	}
	return ReasonConfigurationsDiffer,
		joinSentences("Do not rewrite yet. The API servers have loaded different EncryptionConfigurations.", joinLimited(parts),
			"Make the --encryption-provider-config file byte-identical on every node, and restart API "+
				"servers that do not reload it automatically.")
}

func metricsUnavailable(e *evaluation) (reason, message string) {
	return ReasonMetricsUnavailable, sentenceEndingIn("The API server's encryption key is unknown on",
		e.nodeNames(func(n *node) bool { return n.apiServer == nil }),
		"RewriteSafe relies on spec.settleTime alone. Check the APIServerReadable condition of the "+
			"KMSNodeReport; if it is absent, the node reporter was started without --api-server-metrics.")
}

// duplicateAPIServer matches if several reporters read the same API server, which leaves another
// one unobserved.
func duplicateAPIServer(e *evaluation) (reason, message string) {
	groups := e.groupNodes(func(n *node) string { return n.apiServer.IDHash })
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		if len(groups[id]) > 1 {
			return ReasonDuplicateAPIServer,
				fmt.Sprintf("The node reporters on %s read metrics from the same API server, so another API server is "+
					"unobserved. Set --api-server-metrics to each node's own address instead of a load balancer.", formatList(groups[id]))
		}
	}
	return "", ""
}

// unattributedPlaintext matches if an API server's metrics cannot show whether its plaintext writes
// are intended. This also happens on healthy clusters, so it must not stop the settle timer.
func unattributedPlaintext(e *evaluation) (reason, message string) {
	return ReasonUnattributedPlaintext,
		sentenceEndingIn("The API server has made both encrypted and plaintext writes, and does not count them by resource, on",
			e.nodesWithVerdict(metrics.ReasonUnattributedPlaintext), "Run `kubectl baokms evidence` to check the stored data.")
}

func (n *node) isEncrypting() bool { return n.evaluateEncryption().Result == metrics.Encrypting }

// findVerifiedConfiguration returns the hash of an EncryptionConfiguration with which an API server
// has written through the provider, or "". A plaintext write discards the proof.
func (e *evaluation) findVerifiedConfiguration() string {
	if e.matches(plaintextWrites) {
		return ""
	}
	for _, n := range e.nodes {
		if n.isEncrypting() && n.apiServer.ConfigurationHash != "" {
			return n.apiServer.ConfigurationHash
		}
	}
	return e.prev.VerifiedConfigurationHash
}

// noEncryptedWrites matches an API server that has neither written with the provider nor loaded the
// verified configuration. It might list identity first, in which case a migration would decrypt
// every object.
func noEncryptedWrites(e *evaluation) (reason, message string) {
	unverified := e.nodeNames(func(n *node) bool {
		return !n.isEncrypting() && (e.verifiedConfiguration == "" || n.apiServer.ConfigurationHash != e.verifiedConfiguration)
	})
	return ReasonNoEncryptedWrites,
		sentenceEndingIn("No write through this provider was observed with the EncryptionConfiguration on", unverified,
			"Either the API servers are idle, or another provider is listed first. To confirm, create a Secret.")
}

func activeKeyInUse(e *evaluation) (reason, message string) {
	return ReasonActiveKeyInUse, fmt.Sprintf("%s: the API server's configuration was observed to encrypt with this provider, and "+
		"its current key is %s.",
		e.formatAllNodes(), formatKey(*e.key))
}
