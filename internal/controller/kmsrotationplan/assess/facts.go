package assess

import (
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/health"
)

// NodeFacts returns the facts in the status of a node's KMSNodeReport. The caller decides whether
// the report is current.
func NodeFacts(name string, status v1alpha1.KMSNodeReportStatus) health.Node {
	node := health.Node{Name: name, Provider: health.NewProvider(status.Report)}
	if node.Provider != nil && meta.IsStatusConditionFalse(status.Conditions, v1alpha1.ConditionProviderReachable) {
		// The report describes the provider as it was last seen.
		node.Provider.IsReady, node.Provider.Reasons = false, []string{NodeProviderUnreachable}
	}
	server := status.APIServer
	if server == nil {
		return node
	}
	node.Metrics = &metrics.APIServerFacts{
		ConfigurationHash:        server.ConfigurationHash,
		KeyIDHashes:              server.KeyIDHashes,
		WriteKeyIDHashes:         server.WriteKeyIDHashes,
		PlaintextResources:       server.PlaintextResources,
		HasUnattributedPlaintext: server.UnattributedPlaintext,
		OmitsSecrets:             server.SecretsOmitted,
		IsReloadFailing:          server.ReloadFailing,
		UnreadableResources:      server.UnreadableResources,
	}
	if server.Readiness != nil {
		node.Readiness = &health.Readiness{FailedChecks: server.Readiness.FailedChecks}
	}
	return node
}
