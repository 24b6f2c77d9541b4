package planclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/apiserver/probe"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/planclient/view"
)

// Status is the result of ReadStatus. It has plans, an Encryption or both.
type Status struct {
	Plans      []v1alpha1.KMSRotationPlan
	Encryption *view.Encryption
}

// ReadStatus returns the named plan or all plans, and assesses servers, which are the API servers of
// the Client's cluster. It omits that assessment for a named plan of another cluster.
//
// Without a name, a cluster needs no plans, and the user no permission to read them. After any other
// failure to read them, ReadStatus returns the error together with the assessment, which may explain it.
func (c *Client) ReadStatus(ctx context.Context, name string, servers probe.Result) (Status, error) {
	plans, err := c.ReadPlans(ctx, name)
	if err != nil && (name != "" || !slices.ContainsFunc(servers.Servers, probe.Observation.IsReached)) {
		return Status{}, err
	}
	state := clusterState{servers: servers, plans: plans, isPlanNamed: name != ""}
	if !errors.Is(err, errNoPlans) {
		state.plansErr = err
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if state.reports, state.reportsErr = c.readReports(ctx); meta.IsNoMatchError(state.reportsErr) {
		state.reportsErr = nil
	}
	if state.plansErr == nil || apierrors.IsForbidden(err) {
		err = nil
	}
	return Status{plans, state.assessEncryption(time.Now())}, err
}

// clusterState holds the observations of one cluster, which may store the plans and reports of others.
type clusterState struct {
	servers              probe.Result
	plans                []v1alpha1.KMSRotationPlan
	reports              []v1alpha1.KMSNodeReport
	plansErr, reportsErr error
	isPlanNamed          bool
}

// assessEncryption returns nil if the user asked about other clusters, or can read only their plans.
func (s clusterState) assessEncryption(now time.Time) *view.Encryption {
	facts, providerKeys := view.EncryptionFacts{ProviderNames: map[string]string{}}, map[string]string{}
	for _, o := range s.servers.Servers {
		server := view.APIServer{Name: o.Name, Reached: o.IsReached(), ListedSecrets: o.HasListedSecrets}
		if o.Err != nil {
			server.Error = o.Err.Error()
		}
		facts.APIServers = append(facts.APIServers, server)
		if o.Metrics == nil {
			continue
		}
		maps.Copy(providerKeys, o.Metrics.ProviderKeys)
		for name, hash := range o.Metrics.ProviderKeys {
			// A provider's names in further resource groups have a suffix, so its own name sorts first.
			if other, isKnown := facts.ProviderNames[hash]; !isKnown || name < other {
				facts.ProviderNames[hash] = name
			}
		}
	}
	local := s.selectLocal(providerKeys)
	reported := local.listNodeFacts(now)
	hasFacts := len(reported) > 0 || slices.ContainsFunc(s.servers.Servers, func(o probe.Observation) bool { return o.Metrics != nil })
	usesKMS := len(facts.ProviderNames) > 0 || len(local.reports) > 0
	isUnrelated := len(s.plans) > 0 && len(local.plans) == 0 &&
		!slices.ContainsFunc(s.plans, func(p v1alpha1.KMSRotationPlan) bool { return s.mayBeMisnamed(&p, usesKMS) })
	if isUnrelated && s.isPlanNamed || len(s.plans) > 0 && !hasFacts {
		return nil
	}
	if len(local.plans) == 1 { // with several, the key that a finding concerns is unknown
		annotations := local.plans[0].Annotations
		facts.TransitKey = health.TransitKey{
			Path: annotations[v1alpha1.AnnotationTransitKey], Namespace: annotations[v1alpha1.AnnotationOpenBaoNamespace],
		}
	}
	facts.Nodes, facts.Skipped = mergeNodes(reported, s.servers.Servers), s.listSkipped(len(reported) > 0)
	encryption := view.NewEncryption(facts)
	encryption.UnrelatedToPlans = isUnrelated
	return encryption
}

// selectLocal returns the plans and reports of the providers that are known to belong to this cluster.
func (s clusterState) selectLocal(providerKeys map[string]string) rotationState {
	isLocal := locateProviders(s.reports, providerKeys)
	return rotationState{
		plans:   slices.DeleteFunc(slices.Clone(s.plans), func(p v1alpha1.KMSRotationPlan) bool { return !isLocal[p.Spec.ProviderName] }),
		reports: slices.DeleteFunc(slices.Clone(s.reports), func(r v1alpha1.KMSNodeReport) bool { return !isLocal[r.Spec.ProviderName] }),
	}
}

// mayBeMisnamed reports whether plan might be meant for this cluster, but have a wrong providerName. No
// node has ever reported its provider, and it selects this cluster's Nodes, or this cluster has a KMS
// v2 provider. The new plan of another cluster can also match.
func (s clusterState) mayBeMisnamed(plan *v1alpha1.KMSRotationPlan, usesKMS bool) bool {
	isReported := len(plan.Status.History) > 0 ||
		slices.ContainsFunc(s.reports, func(r v1alpha1.KMSNodeReport) bool { return r.Spec.ProviderName == plan.Spec.ProviderName })
	return !isReported && (usesKMS || plan.Spec.Nodes.EffectiveSelector() != nil)
}

// mergeNodes adds each observation to the reports of its node, or else as a node of its own.
func mergeNodes(reported []health.Node, observations []probe.Observation) []health.Node {
	nodes := slices.Clone(reported)
	hasOneNode := len(observations) == 1 && !slices.ContainsFunc(reported, func(n health.Node) bool { return n.Name != reported[0].Name })
	for _, o := range observations {
		isMerged := false
		for i, n := range reported {
			if n.Name == o.Name || hasOneNode {
				nodes[i], isMerged = mergeNode(n, o.Node), true
			}
		}
		if !isMerged {
			nodes = append(nodes, o.Node)
		}
	}
	return nodes
}

// mergeNode prefers the live facts, but keeps the failed reads of the last five minutes and the
// plaintext writes and omitted Secrets since the last reload, which only the node reporter can date.
func mergeNode(reported, live health.Node) health.Node {
	merged := reported
	merged.HasUnreadableSecrets = live.HasUnreadableSecrets
	if live.Readiness != nil {
		merged.Readiness = live.Readiness
	}
	if live.Metrics != nil {
		merged.Metrics = new(*live.Metrics)
		if reported.Metrics != nil && len(live.Metrics.UnreadableResources) == 0 {
			merged.Metrics.UnreadableResources = reported.Metrics.UnreadableResources
		}
		if reported.Metrics != nil && len(live.Metrics.PlaintextResources) == 0 {
			merged.Metrics.PlaintextResources = listUnrepairedPlaintext(reported.Metrics, live.Metrics)
		}
		if reported.Metrics != nil && reported.Metrics.OmitsSecrets && reported.Metrics.ConfigurationHash == live.Metrics.ConfigurationHash {
			merged.Metrics.OmitsSecrets = true
		}
	}
	return merged
}

// listUnrepairedPlaintext returns the reported plaintext resources, unless the API server has loaded
// another configuration or encrypted them since the report.
func listUnrepairedPlaintext(reported, live *metrics.APIServerFacts) []string {
	if reported.ConfigurationHash != live.ConfigurationHash {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(reported.PlaintextResources), func(resource string) bool {
		return slices.ContainsFunc(live.Writes, func(w metrics.ResourceWrites) bool { return w.Resource == resource && w.UsesKMS() })
	})
}

// listSkipped describes the missing facts.
func (s clusterState) listSkipped(hasReports bool) []string {
	skipped := []string{health.SkippedStoredData}
	if hasReports {
		skipped = append(skipped, health.SkippedProviderFiles)
	} else {
		skipped = append(skipped, "the KMS plugins and their key versions (bao-kms-provider doctor)")
	}
	var metricsErr, readErr error
	for _, o := range s.servers.Servers {
		if o.IsReached() && o.Metrics == nil {
			metricsErr = o.Err
		}
		if o.ReadErr != nil && !o.HasUnreadableSecrets {
			readErr = o.ReadErr
		}
	}
	for _, fact := range []struct {
		name string
		err  error
	}{
		{"other API servers", s.servers.DiscoveryErr}, {"the API server's metrics", metricsErr}, {"a test read of Secrets", readErr},
		{"node reports", s.reportsErr}, {"plans", s.plansErr},
	} {
		switch {
		case apierrors.IsForbidden(fact.err):
			skipped = append(skipped, fact.name+" (forbidden)")
		case fact.err != nil:
			skipped = append(skipped, fmt.Sprintf("%s (%v)", fact.name, fact.err))
		}
	}
	return skipped
}
