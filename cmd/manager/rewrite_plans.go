package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/planclient/view"
	"github.com/baokms/baokms/internal/rewrite"
)

// defaultReportMaxAge applies to the reports of a provider that has no plan.
const defaultReportMaxAge = 3 * time.Minute

// rotationState holds the plans and node reports that concern the cluster being rewritten.
type rotationState struct {
	plans   []v1alpha1.KMSRotationPlan
	reports []v1alpha1.KMSNodeReport
}

// newPlanClient returns a client for the cluster that stores the plans.
func (r *rewriteRun) newPlanClient() (client.Client, error) {
	if !r.hasPlanCluster() {
		return r.cluster.newClient()
	}
	cluster := r.planCluster
	cluster.kubeconfig = cmp.Or(cluster.kubeconfig, r.cluster.kubeconfig)
	return cluster.newClient()
}

func (r *rewriteRun) hasPlanCluster() bool {
	return r.planCluster.kubeconfig != "" || r.planCluster.overrides.CurrentContext != ""
}

// checkRewriteSafe returns the cluster's plans, or an error if a plan or report blocks a rewrite.
func (r *rewriteRun) checkRewriteSafe(ctx context.Context, reader client.Reader) ([]v1alpha1.KMSRotationPlan, error) {
	if r.ignorePlans {
		return nil, nil
	}
	state, err := readRotationState(ctx, reader, r.planName)
	if err != nil {
		return nil, runtimeError(fmt.Errorf("cannot determine whether a rewrite is safe: %w; use --ignore-plans to override", err))
	}
	if blockers := state.findBlockers(time.Now()); len(blockers) > 0 {
		return nil, cli.Exit(cli.ExitCheckFailed,
			fmt.Errorf("it is not safe to rewrite data yet; use --ignore-plans to override\n%s", strings.Join(blockers, "\n")))
	}
	if r.planName != "" {
		return state.plans, r.checkPlanMatchesCluster(ctx, &state.plans[0])
	}
	return state.plans, nil
}

// checkPlanMatchesCluster prevents a rewrite of one cluster from being credited to another's plan.
func (r *rewriteRun) checkPlanMatchesCluster(ctx context.Context, plan *v1alpha1.KMSRotationPlan) error {
	switch hasKey, err := r.rewriter.HasKey(ctx, plan.Status.ActiveKeyIDHash); {
	case err != nil:
		return runtimeError(fmt.Errorf("cannot verify that plan %s describes this cluster: %w", plan.Name, err))
	case !hasKey:
		return cli.Exit(cli.ExitCheckFailed, fmt.Errorf("the API server does not use the active key of plan %s; "+
			"select the cluster to rewrite with --context, and the plan's cluster with --plan-context", plan.Name))
	}
	return nil
}

// readRotationState reads the named plan and its provider's reports. Without a name, it reads those
// of the local cluster, and succeeds if the CRDs are not installed.
func readRotationState(ctx context.Context, reader client.Reader, planName string) (rotationState, error) {
	var reports v1alpha1.KMSNodeReportList
	if err := reader.List(ctx, &reports); err != nil && !meta.IsNoMatchError(err) {
		return rotationState{}, fmt.Errorf("reading KMSNodeReports: %w", err)
	}
	if planName != "" {
		plans, err := readPlans(ctx, reader, planName)
		if err != nil {
			return rotationState{}, err
		}
		isUnrelated := func(r v1alpha1.KMSNodeReport) bool { return r.Spec.ProviderName != plans[0].Spec.ProviderName }
		return rotationState{plans, slices.DeleteFunc(reports.Items, isUnrelated)}, nil
	}
	var plans v1alpha1.KMSRotationPlanList
	if err := reader.List(ctx, &plans); err != nil && !meta.IsNoMatchError(err) {
		return rotationState{}, fmt.Errorf("reading KMSRotationPlans: %w", err)
	}
	return selectLocalProviders(plans.Items, reports.Items), nil
}

// selectLocalProviders drops the providers that only nodes of other clusters report.
func selectLocalProviders(plans []v1alpha1.KMSRotationPlan, reports []v1alpha1.KMSNodeReport) rotationState {
	isLocal := map[string]bool{}
	for _, r := range reports {
		isLocal[r.Spec.ProviderName] = isLocal[r.Spec.ProviderName] || r.IsOwnedByNode()
	}
	isRemote := func(provider string) bool {
		local, reported := isLocal[provider]
		return reported && !local
	}
	return rotationState{
		plans:   slices.DeleteFunc(plans, func(p v1alpha1.KMSRotationPlan) bool { return isRemote(p.Spec.ProviderName) }),
		reports: slices.DeleteFunc(reports, func(r v1alpha1.KMSNodeReport) bool { return isRemote(r.Spec.ProviderName) }),
	}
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

// findRotatingNodes describes each current report that has a pending version, or a key other than
// that of its plan. Without a plan, the provider's first report sets the expected key.
func (s rotationState) findRotatingNodes(now time.Time) []string {
	specs, expectedKeys := map[string]v1alpha1.KMSRotationPlanSpec{}, map[string]string{}
	for _, p := range s.plans {
		specs[p.Spec.ProviderName], expectedKeys[p.Spec.ProviderName] = p.Spec, p.Status.ActiveKeyIDHash
	}
	var blockers []string
	for _, r := range s.reports {
		provider := r.Spec.ProviderName
		if !hasCurrentKey(&r, specs[provider], now) {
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

// hasCurrentKey reports whether r has an active key, and is neither expired nor excluded by spec.
func hasCurrentKey(r *v1alpha1.KMSNodeReport, spec v1alpha1.KMSRotationPlanSpec, now time.Time) bool {
	if r.Status.ObservedAt == nil || r.Status.Report == nil || r.Status.Report.ActiveKey == nil {
		return false
	}
	maxAge := cmp.Or(spec.ReportMaxAge.Duration, defaultReportMaxAge)
	return now.Sub(r.Status.ObservedAt.Time) < maxAge && !slices.Contains(spec.Nodes.Except, r.Spec.NodeName)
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

// recordRewrite annotates a plan with the rewritten resources. initial is the plan as it was read
// before the rewrite, because a key that became active later does not cover all objects.
func recordRewrite(ctx context.Context, c client.Client, initial *v1alpha1.KMSRotationPlan, resources []string) error {
	if len(resources) == 0 {
		return nil
	}
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		plan := &v1alpha1.KMSRotationPlan{}
		if err := c.Get(ctx, client.ObjectKeyFromObject(initial), plan); err != nil {
			return err
		}
		if version := plan.Status.ActiveTransitVersion; version > initial.Status.ActiveTransitVersion {
			return fmt.Errorf("the key was rotated to version %d during the rewrite; run it again", version)
		}
		patch := client.MergeFromWithOptions(plan.DeepCopy(), client.MergeFromWithOptimisticLock{})
		plan.RecordRewrite(initial.Status.ActiveKeyIDHash, resources...)
		return c.Patch(ctx, plan, patch)
	})
}
