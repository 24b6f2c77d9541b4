package planclient

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/planclient/view"
	"github.com/baokms/baokms/internal/rewrite"
)

// rotationState holds the plans and node reports that concern the cluster being rewritten.
type rotationState struct {
	plans   []v1alpha1.KMSRotationPlan
	reports []v1alpha1.KMSNodeReport
}

// locateProviders returns whether each known provider belongs to this cluster: it runs on one of its
// Nodes, or an API server lists its name or uses one of its keys. providerKeys has the format of
// metrics.Snapshot.ProviderKeys.
func locateProviders(reports []v1alpha1.KMSNodeReport, providerKeys map[string]string) map[string]bool {
	isLocal, isUsed := map[string]bool{}, map[string]bool{}
	for name, hash := range providerKeys {
		isLocal[name], isUsed[hash] = true, true
	}
	for _, r := range reports {
		hasUsedKey := r.Status.Report != nil && r.Status.Report.ActiveKey != nil && isUsed[r.Status.Report.ActiveKey.KeyIDHash]
		isLocal[r.Spec.ProviderName] = isLocal[r.Spec.ProviderName] || r.IsOwnedByNode() || hasUsedKey
	}
	return isLocal
}

// dropRemoteProviders drops the providers that only nodes of other clusters report.
func dropRemoteProviders(plans []v1alpha1.KMSRotationPlan, reports []v1alpha1.KMSNodeReport, providerKeys map[string]string) rotationState {
	isLocal := locateProviders(reports, providerKeys)
	isRemote := func(provider string) bool {
		local, reported := isLocal[provider]
		return reported && !local
	}
	return rotationState{
		plans:   slices.DeleteFunc(plans, func(p v1alpha1.KMSRotationPlan) bool { return isRemote(p.Spec.ProviderName) }),
		reports: slices.DeleteFunc(reports, func(r v1alpha1.KMSNodeReport) bool { return isRemote(r.Spec.ProviderName) }),
	}
}

// checkRewriteSafe returns a refusal that lists the blockers, if there are any. It wraps ErrUnknown
// in the same cases as a Requirement for RewriteSafe.
func (s rotationState) checkRewriteSafe(now time.Time) error {
	blockers := strings.Join(s.findBlockers(now), "\n")
	switch {
	case blockers == "":
		return nil
	case errors.Is(Requirement{Condition: v1alpha1.ConditionRewriteSafe}.check(s.plans, now), ErrUnknown):
		return refuse("whether it is safe to rewrite data %w; use --ignore-plans to override\n%s", ErrUnknown, blockers)
	}
	return refuse("it is not safe to rewrite data yet; use --ignore-plans to override\n%s", blockers)
}

// findBlockers explains why a rewrite is unsafe, or returns nil. Only a plan knows whether a key has
// settled, but its status can lag behind the reports, so both must allow the rewrite.
func (s rotationState) findBlockers(now time.Time) []string {
	var blockers []string
	for i := range s.plans {
		if reason := view.New(&s.plans[i], now).ExplainUnmet(v1alpha1.ConditionRewriteSafe); reason != "" {
			blockers = append(blockers, fmt.Sprintf("KMSRotationPlan %s: %s", s.plans[i].Name, reason))
		}
	}
	if len(blockers) > 0 {
		return blockers
	}
	return s.findRotatingNodes(now)
}

// findRotatingNodes describes each unexpired report that has a pending version, or a key other than
// that of its plan. Without a plan, the provider's first report sets the expected key.
func (s rotationState) findRotatingNodes(now time.Time) []string {
	specs, expectedKeys := map[string]v1alpha1.KMSRotationPlanSpec{}, map[string]string{}
	for _, p := range s.plans {
		specs[p.Spec.ProviderName], expectedKeys[p.Spec.ProviderName] = p.Spec, p.Status.ActiveKeyIDHash
	}
	var blockers []string
	for _, r := range s.reports {
		provider := r.Spec.ProviderName
		if !canBlockRewrite(&r, specs[provider], now) {
			continue
		}
		key, pending := r.Status.Report.ActiveKey, r.Status.Report.Rotation.Pending
		expectedKeys[provider] = cmp.Or(expectedKeys[provider], key.KeyIDHash)
		switch {
		case pending != nil:
			blockers = append(blockers, fmt.Sprintf("Node %s has not promoted version %d yet.", r.Spec.NodeName, pending.TransitVersion))
		case key.KeyIDHash != expectedKeys[provider]:
			blockers = append(blockers,
				fmt.Sprintf("Node %s uses version %d, which has not settled on all nodes.", r.Spec.NodeName, key.TransitVersion))
		}
	}
	return blockers
}

// canBlockRewrite reports whether r has an active key, and is neither expired nor excluded by spec.
// It does not require a valid report, because clock skew would then hide a rotation.
func canBlockRewrite(r *v1alpha1.KMSNodeReport, spec v1alpha1.KMSRotationPlanSpec, now time.Time) bool {
	hasKey := r.Status.Report != nil && r.Status.Report.ActiveKey != nil
	return hasKey && isReportRelevant(r, spec, now)
}

func isReportRelevant(r *v1alpha1.KMSNodeReport, spec v1alpha1.KMSRotationPlanSpec, now time.Time) bool {
	return !assess.IsReportExpired(r, spec, now) && !slices.Contains(spec.Nodes.Except, r.Spec.NodeName)
}

// listNodeFacts returns the facts in the reports that have not expired and that no plan excludes.
func (s rotationState) listNodeFacts(now time.Time) []health.Node {
	specs := map[string]v1alpha1.KMSRotationPlanSpec{}
	for _, p := range s.plans {
		specs[p.Spec.ProviderName] = p.Spec
	}
	var nodes []health.Node
	for _, r := range s.reports {
		if isReportRelevant(&r, specs[r.Spec.ProviderName], now) {
			nodes = append(nodes, assess.NodeFacts(r.Spec.NodeName, r.Status))
		}
	}
	return nodes
}

// nameResources returns the names under which plan tracks the rewritten resources.
func nameResources(plan *v1alpha1.KMSRotationPlan, rewritten []schema.GroupVersionResource, served []*metav1.APIResourceList) []string {
	var names []string
	if plan.Spec.Rewrite == nil {
		for _, resource := range rewritten {
			names = append(names, resource.GroupResource().String())
		}
		return names
	}
	for _, name := range plan.Spec.Rewrite.Resources {
		if resource, err := rewrite.ResolveResource(name, served); err == nil && slices.Contains(rewritten, resource) {
			names = append(names, name)
		}
	}
	return names
}
