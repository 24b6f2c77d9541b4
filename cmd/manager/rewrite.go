package main

import (
	"context"
	"errors"
	"slices"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/klog/v2"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/rewrite"
)

func (a *app) rewriteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rewrite RESOURCE...",
		Short: "Re-encrypt stored objects with the active key",
		Long: `rewrite makes the API server re-encrypt all objects of the given resources that
are stored with an older key or in plaintext. It sends each object a patch that
changes no field. Mutating webhooks and policies can still change the object, so
rewrite tests every patch with a server-side dry run and stops at the first
change. Use --dry-run to preview the objects, sizes, webhooks and changes.
rewrite also stops if the API server's metrics show that it writes plaintext.

etcd keeps both copies of a rewritten object until the next compaction. rewrite
pauses for compaction when the database grows beyond 80% of its quota, and does
not start above 90%.

RESOURCE is a name from 'bao-kms-manager evidence' (secrets, services/specs,
example.org/things) or a kubectl name (deployments.apps). You need permission to
get, list and patch it in all namespaces, to get /metrics, and to list
KMSRotationPlans and KMSNodeReports if their CRDs are installed.

The command starts only if the cluster's KMSRotationPlan is RewriteSafe and the
node reports show no rotation in progress. It records its success in the plan,
which requires permission to get and patch the plan. Without a plan, wait until
every node has used the new key for five minutes.

Objects that the API server rejects are reported and skipped. You can interrupt
the command at any time and run it again to resume. Afterward, run
'bao-kms-manager evidence' to verify that no object was missed.`,
		Example: `  bao-kms-manager rewrite --dry-run secrets configmaps
  bao-kms-manager rewrite secrets configmaps

  # Limit the load on a cluster whose etcd has a larger quota
  bao-kms-manager rewrite --rate 50 --etcd-quota 8Gi secrets

  # Rewrite a cluster whose plan is in a management cluster
  bao-kms-manager rewrite secrets --context workload-a \
    --plan workload-a --plan-context management

  # Use resource names from the evidence command
  bao-kms-manager rewrite services/specs example.org/things`,
		Args: cobra.MinimumNArgs(1),
	}
	run := &rewriteRun{app: a, cluster: addKubectlFlags(cmd)}
	flags := cmd.Flags()
	flags.BoolVar(&run.options.DryRun, "dry-run", false, "report what a rewrite would do, without storing any object")
	flags.BoolVar(&run.options.AllowChanges, "allow-changes", false, "store objects even if a mutating webhook or policy changes them")
	flags.BoolVar(&run.allowPlaintext, "allow-plaintext", false, "continue if the API server writes plaintext, which decrypts the objects")
	flags.UintVar(&run.options.Rate, "rate", 500, "maximum `number` of objects per second, or 0 for no limit")
	flags.Func("etcd-quota", "etcd's --quota-backend-bytes as a `size` such as 8Gi (default from kubeadm's etcd pods, or 2Gi)", run.setQuota)
	flags.BoolVar(&run.skipSpaceCheck, "skip-space-check", false, "do not check the database size or pause for compaction")
	flags.BoolVar(&run.ignorePlans, "ignore-plans", false, "do not check plans and node reports, or record the rewrite")
	flags.StringVar(&run.planName, "plan", "", "`name` of the cluster's KMSRotationPlan (default the plans of the cluster's own nodes)")
	flags.StringVar(&run.planCluster.overrides.CurrentContext, "plan-context", "", "context `name` of the cluster that stores --plan")
	flags.StringVar(&run.planCluster.kubeconfig, "plan-kubeconfig", "", "kubeconfig `file` of the cluster that stores --plan")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if run.hasPlanCluster() && run.planName == "" {
			return cli.UsageError("--plan-context and --plan-kubeconfig require --plan")
		}
		ctx := klog.NewContext(cmd.Context(), logr.Discard()) // client-go would log errors that are also returned
		if err := run.createRewriter(); err != nil {
			return err
		}
		return run.rewriteResources(ctx, args)
	}
	return cmd
}

func (r *rewriteRun) setQuota(value string) error {
	quota, err := apiresource.ParseQuantity(value)
	if err != nil || quota.Value() <= 0 {
		return errors.New("specify a positive size, such as 8Gi or 8589934592")
	}
	r.quota = quota.Value()
	return nil
}

func (r *rewriteRun) createRewriter() error {
	config, _, err := r.cluster.loadConfig()
	if err != nil {
		return err
	}
	r.line, r.options.OnProgress = cli.NewProgress(r.stderr, r.getenv), r.showProgress
	r.rewriter, err = rewrite.New(config, r.options)
	return runtimeError(err)
}

// rewriteResources resolves the names, checks the plans, runs the rewrite and records it.
func (r *rewriteRun) rewriteResources(ctx context.Context, names []string) error {
	served, discoveryErr := r.rewriter.DiscoverResources(ctx)
	if len(served) == 0 {
		return runtimeError(discoveryErr)
	}
	resources, err := resolveResources(names, served)
	if err != nil {
		return runtimeError(errors.Join(err, discoveryErr))
	}
	planClient, err := r.newPlanClient()
	if err != nil {
		return err
	}
	plans, planErr := r.checkRewriteSafe(ctx, planClient)
	// A dry run is useful while a plan is settling, so it reports the plan last.
	if planErr != nil && !r.options.DryRun {
		return planErr
	}
	if err := r.execute(ctx, resources); err != nil {
		return explainRewriteError(err)
	}
	if r.options.DryRun || r.allowPlaintext {
		return planErr
	}
	for _, plan := range plans {
		if err := recordRewrite(ctx, planClient, &plan, nameResources(&plan, resources, served)); err != nil {
			r.printLine("Warning: the rewrite was not recorded in KMSRotationPlan %s: %v", plan.Name, err)
		}
	}
	return nil
}

// resolveResources maps names to API resources and removes duplicates.
func resolveResources(names []string, served []*metav1.APIResourceList) (all []schema.GroupVersionResource, err error) {
	for _, name := range names {
		resource, err := rewrite.ResolveResource(name, served)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(all, resource) {
			all = append(all, resource)
		}
	}
	return all, nil
}
