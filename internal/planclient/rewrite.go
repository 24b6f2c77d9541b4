package planclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/apiserver/probe"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/rewrite"
)

// refreshTimeout limits how long an unavailable management cluster delays each health check.
const refreshTimeout = 3 * time.Second

// RewriteOptions configures Rewrite.
type RewriteOptions struct {
	rewrite.Options
	rewrite.RunOptions
	// Resources lists names in the formats of rewrite.ResolveResource.
	Resources []string
	// PlanName selects the plan. If it is empty, the plans of the cluster's own nodes apply.
	PlanName string
	// IgnorePlans skips the check of the plans and node reports, and does not record the rewrite. The
	// health checks of the API servers still apply.
	IgnorePlans bool
}

// rewriter accesses the cluster being rewritten. *rewrite.Rewriter implements it.
type rewriter interface {
	DiscoverResources(ctx context.Context) ([]*metav1.APIResourceList, error)
	ReadProviderKeys(ctx context.Context) (map[string]string, error)
	RequireProviders(read func(context.Context) []health.Node)
	Run(ctx context.Context, resources []schema.GroupVersionResource, o rewrite.RunOptions) error
}

// Rewrite re-encrypts resources in the cluster of target if its plans and node reports allow it,
// and records the success in the plans. It returns a refusal if they do not, and otherwise the
// errors of rewrite.Rewriter.Run. A failure to record the rewrite is only logged.
func (c *Client) Rewrite(ctx context.Context, target *rest.Config, o RewriteOptions) error {
	r, err := rewrite.New(target, o.Options)
	if err != nil {
		return err
	}
	return c.rewriteResources(ctx, r, o)
}

func (c *Client) rewriteResources(ctx context.Context, r rewriter, o RewriteOptions) error {
	served, discoveryErr := r.DiscoverResources(ctx)
	if len(served) == 0 {
		return discoveryErr
	}
	resources, err := rewrite.ResolveResources(o.Resources, served)
	if err != nil {
		return errors.Join(err, discoveryErr)
	}
	if o.IgnorePlans {
		return r.Run(ctx, resources, o.RunOptions)
	}
	plans, planErr := c.checkRewriteSafe(ctx, r, o.PlanName)
	// A dry run is useful while a plan is settling, so it reports the plan last.
	if planErr != nil && !o.DryRun {
		return planErr
	}
	if err := r.Run(ctx, resources, o.RunOptions); err != nil {
		return err
	}
	if o.DryRun || o.AllowPlaintext {
		return planErr
	}
	for _, plan := range plans {
		if err := c.recordRewrite(ctx, &plan, nameResources(&plan, resources, served)); err != nil {
			o.Log(fmt.Sprintf("Warning: the rewrite was not recorded in KMSRotationPlan %s: %v", plan.Name, err))
		}
	}
	return nil
}

// checkRewriteSafe returns the cluster's plans, or a refusal if a plan or report blocks a rewrite. It
// makes r check the reports again while it runs.
func (c *Client) checkRewriteSafe(ctx context.Context, r rewriter, planName string) ([]v1alpha1.KMSRotationPlan, error) {
	state, err := c.readRotationState(ctx, r, planName)
	if err != nil {
		return nil, fmt.Errorf("cannot determine whether a rewrite is safe: %w; use --ignore-plans to override", err)
	}
	if err := state.checkRewriteSafe(time.Now()); err != nil {
		return nil, err
	}
	r.RequireProviders(func(ctx context.Context) []health.Node {
		c.refreshReports(ctx, state.reports)
		return state.listNodeFacts(time.Now())
	})
	if planName != "" {
		return state.plans, checkPlanMatchesCluster(ctx, r, &state.plans[0])
	}
	return state.plans, nil
}

// refreshReports reads each report by name, because a management cluster has thousands of others. If
// a request fails, the previous report applies until it expires.
func (c *Client) refreshReports(ctx context.Context, reports []v1alpha1.KMSNodeReport) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	for i := range reports {
		var latest v1alpha1.KMSNodeReportList // a list needs no further permission
		switch err := c.api.List(ctx, &latest, client.MatchingFields{metav1.ObjectNameField: reports[i].Name}); {
		case err != nil:
		case len(latest.Items) == 0:
			reports[i].Status = v1alpha1.KMSNodeReportStatus{}
		default:
			reports[i] = latest.Items[0]
		}
	}
}

// checkPlanMatchesCluster prevents a rewrite of one cluster from being credited to another's plan.
func checkPlanMatchesCluster(ctx context.Context, r rewriter, plan *v1alpha1.KMSRotationPlan) error {
	switch keys, err := r.ReadProviderKeys(ctx); {
	case err != nil:
		return fmt.Errorf("cannot verify that plan %s describes this cluster: %w", plan.Name, err)
	case !slices.Contains(slices.Collect(maps.Values(keys)), plan.Status.ActiveKeyIDHash):
		return refuse("the API server does not use the active key of plan %s; "+
			"select the cluster to rewrite with --context, and the plan's cluster with --plan-context", plan.Name)
	}
	return nil
}

// readRotationState reads the named plan and its provider's reports. Without a name, it reads those
// of the local cluster, and succeeds if the CRDs are not installed.
func (c *Client) readRotationState(ctx context.Context, r rewriter, planName string) (rotationState, error) {
	reports, err := c.readReports(ctx)
	if err != nil && !meta.IsNoMatchError(err) {
		return rotationState{}, err
	}
	if planName != "" {
		plans, err := c.ReadPlans(ctx, planName)
		if err != nil {
			return rotationState{}, err
		}
		isUnrelated := func(r v1alpha1.KMSNodeReport) bool { return r.Spec.ProviderName != plans[0].Spec.ProviderName }
		return rotationState{plans, slices.DeleteFunc(reports, isUnrelated)}, nil
	}
	var plans v1alpha1.KMSRotationPlanList
	if err := c.api.List(ctx, &plans); err != nil && !meta.IsNoMatchError(err) {
		return rotationState{}, fmt.Errorf("reading KMSRotationPlans: %w", err)
	}
	var providerKeys map[string]string
	if slices.ContainsFunc(reports, func(r v1alpha1.KMSNodeReport) bool { return !r.IsOwnedByNode() }) {
		if providerKeys, err = r.ReadProviderKeys(ctx); err != nil && !probe.IsDenied(err) {
			return rotationState{}, err
		}
	}
	return dropRemoteProviders(plans.Items, reports, providerKeys), nil
}

// recordRewrite annotates a plan with the rewritten resources. initial is the plan as it was read
// before the rewrite, because a key that became active later does not cover all objects.
func (c *Client) recordRewrite(ctx context.Context, initial *v1alpha1.KMSRotationPlan, resources []string) error {
	if len(resources) == 0 {
		return nil
	}
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		plan := &v1alpha1.KMSRotationPlan{}
		if err := c.api.Get(ctx, client.ObjectKeyFromObject(initial), plan); err != nil {
			return err
		}
		if version := plan.Status.ActiveTransitVersion; version > initial.Status.ActiveTransitVersion {
			return fmt.Errorf("the key was rotated to version %d during the rewrite; run it again", version)
		}
		if history := plan.Status.History; len(history) > 0 && len(initial.Status.History) > 0 &&
			history[0].RewriteID() != initial.Status.History[0].RewriteID() {
			return errors.New("a node restored an older version during the rewrite; run it again")
		}
		patch := client.MergeFromWithOptions(plan.DeepCopy(), client.MergeFromWithOptimisticLock{})
		plan.RecordRewrite(initial.Status.ActiveKeyIDHash, resources...)
		return c.api.Patch(ctx, plan, patch)
	})
}
