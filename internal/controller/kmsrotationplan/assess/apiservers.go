package assess

import (
	"fmt"
	"maps"
	"slices"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/health"
)

// This file contains the rules for the APIServersAgree condition, which compares API server metrics
// with provider reports.

var (
	// plaintextWrites matches if an API server stores resources unencrypted, in which case a rewrite
	// would decrypt them.
	plaintextWrites = findingRule(ReasonPlaintextWrites, health.ReasonPlaintextWrites, health.ReasonSecretsOmitted)
	providerUnused  = findingRule(ReasonProviderUnused, health.ReasonProviderNotPolled, health.ReasonKeyNotLoaded)
	// configurationsDiffer matches if one API server might write data that the others cannot read.
	configurationsDiffer = findingRule(ReasonConfigurationsDiffer, health.ReasonConfigurationsDiffer)
	// unattributedPlaintext also matches on healthy clusters, so it must not stop the settle timer.
	unattributedPlaintext = findingRule(ReasonUnattributedPlaintext, health.ReasonUnattributedPlaintext)
)

// otherKeyInUse matches if an API server does not encrypt with the nodes' common key.
func otherKeyInUse(e *evaluation) (reason, message string) {
	if e.key == nil {
		return "", ""
	}
	return ReasonOtherKeyInUse, describeFindings(e.health, health.ReasonOtherKeyInUse)
}

// apiServerEncryptsBelow reports whether the node's API server encrypts with a version below
// before.
func (n *node) apiServerEncryptsBelow(before int32) bool {
	return n.apiServer != nil && slices.ContainsFunc(n.report.Snapshots, func(s report.Snapshot) bool {
		return s.TransitVersion < int(before) && slices.Contains(n.apiServer.KeyIDHashes, s.KeyIDHash)
	})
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

// findEncryptingNodes returns the nodes whose API server has encrypted with any version of the
// provider's key since it loaded its configuration.
func (e *evaluation) findEncryptingNodes() map[string]bool {
	isEncrypting := map[string]bool{}
	for _, n := range e.nodes {
		isEncrypting[n.name] = n.apiServer != nil
	}
	writes := e.health.Only(health.CheckAPIServerWrites)
	for _, name := range writes.Coverage[0].SkippedNodes {
		delete(isEncrypting, name)
	}
	for _, f := range writes.Findings {
		if f.Reason == health.ReasonOtherKeyInUse {
			continue
		}
		for _, name := range f.Nodes {
			delete(isEncrypting, name)
		}
	}
	return isEncrypting
}

// findVerifiedConfiguration returns the hash of an EncryptionConfiguration with which an API server
// has written through the provider, or "". A plaintext write discards the proof.
func (e *evaluation) findVerifiedConfiguration() string {
	if e.matches(plaintextWrites) {
		return ""
	}
	for _, n := range e.nodes {
		if e.isEncrypting[n.name] && n.apiServer.ConfigurationHash != "" {
			return n.apiServer.ConfigurationHash
		}
	}
	return e.prev.VerifiedConfigurationHash
}

func (e *evaluation) hasVerifiedConfiguration(n *node) bool {
	return n.apiServer != nil && e.verifiedConfiguration != "" && n.apiServer.ConfigurationHash == e.verifiedConfiguration
}

// findVerifiedResources returns the value of status.verifiedResources. Each resource can have its
// own rule, so a write of one proves nothing about another.
func (e *evaluation) findVerifiedResources() []string {
	if e.plan.Spec.Rewrite == nil || e.verifiedConfiguration == "" {
		return nil
	}
	var verified []string
	for _, name := range e.plan.Spec.Rewrite.Resources {
		wasVerified := e.verifiedConfiguration == e.prev.VerifiedConfigurationHash && slices.Contains(e.prev.VerifiedResources, name)
		if wasVerified || slices.ContainsFunc(e.nodes, func(n *node) bool { return e.hasVerifiedConfiguration(n) && e.hasEncrypted(n, name) }) {
			verified = append(verified, name)
		}
	}
	return verified
}

// hasEncrypted reports whether the node's API server has encrypted an entry of
// spec.rewrite.resources since it loaded its configuration.
func (e *evaluation) hasEncrypted(n *node, name string) bool {
	resource, isResolved := e.migrator.Resources[name]
	return isResolved && n.apiServer != nil && slices.Contains(n.apiServer.EncryptedResources, resource.String())
}

// isKnownToEncrypt reports whether every API server encrypts an entry of spec.rewrite.resources.
func (e *evaluation) isKnownToEncrypt(name string) bool {
	isVerified := slices.Contains(e.verifiedResources, name)
	return !slices.ContainsFunc(e.nodes, func(n *node) bool {
		return !e.hasEncrypted(n, name) && (!isVerified || !e.hasVerifiedConfiguration(n))
	})
}

// noEncryptedWrites matches an API server that has neither written with the provider nor loaded the
// verified configuration. It might list identity first, in which case a migration would decrypt
// every object.
func noEncryptedWrites(e *evaluation) (reason, message string) {
	unverified := e.nodeNames(func(n *node) bool { return !e.isEncrypting[n.name] && !e.hasVerifiedConfiguration(n) })
	return ReasonNoEncryptedWrites,
		sentenceEndingIn("No write through this provider was observed with the EncryptionConfiguration on", unverified,
			"Either the API servers are idle, or another provider is listed first. To confirm, create a Secret.")
}

func activeKeyInUse(e *evaluation) (reason, message string) {
	return ReasonActiveKeyInUse, fmt.Sprintf("%s: the API server's configuration was observed to encrypt with this provider, and "+
		"its current key is %s.",
		e.formatAllNodes(), formatKey(*e.key))
}
