package rewrite

import (
	"context"
	"errors"
	"fmt"

	"github.com/dustin/go-humanize/english"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

var errObjectsRejected = errors.New("rejected objects may remain in plaintext or under an old key; " +
	"fix the errors above and run the same command again")

// RunOptions configures the checks of Run.
type RunOptions struct {
	// Quota is etcd's quota in bytes. If it is zero, Run uses DiscoverQuota.
	Quota int64
	// SkipSpaceCheck disables the check of the database size and the pauses for compaction.
	SkipSpaceCheck bool
	// Log receives one line for each finding, warning and finished resource. It is required.
	Log func(message string)
	// OnResourceEnd, if set, receives the final counts of each resource whose rewrite has finished
	// or stopped.
	OnResourceEnd func(Progress)
}

func (o RunOptions) logf(format string, args ...any) { o.Log(fmt.Sprintf(format, args...)) }

// Run rewrites all objects of the resources. It lists them all and checks etcd's space before it
// writes the first one. It returns the errors of Rewrite and ErrSizeUnknown, and
// ErrConfigurationsDiffer before the first object or after the last. It also fails, after the last
// resource, if an object was rejected or a dry run found a change (ErrObjectChange). A dry run checks
// the health last.
func (r *Rewriter) Run(ctx context.Context, resources []schema.GroupVersionResource, o RunOptions) error {
	if r.options.DryRun {
		if err := r.prepareAndRewrite(ctx, resources, o); err != nil {
			return err
		}
		return r.checkHealthOrWarn(ctx, o)
	}
	if err := r.checkHealthOrWarn(ctx, o); err != nil {
		return fmt.Errorf("the rewrite did not start: %w", r.explainUnhealthy(err))
	}
	if err := r.prepareAndRewrite(ctx, resources, o); err != nil {
		return err
	}
	return r.checkConfigurationsAgree(ctx)
}

// checkHealthOrWarn also compares the API servers. It only warns if the user may not read /readyz, because
// no flag skips the check.
func (r *Rewriter) checkHealthOrWarn(ctx context.Context, o RunOptions) error {
	if err := r.CheckHealth(ctx); err != nil {
		return err
	}
	if !r.gate.isEvaluated {
		o.Log("Warning: cannot check whether the KMS provider is healthy, because access to /readyz is denied")
	}
	return r.checkConfigurationsAgree(ctx)
}

func (r *Rewriter) prepareAndRewrite(ctx context.Context, resources []schema.GroupVersionResource, o RunOptions) error {
	var inventories []*Inventory
	var totalBytes int64
	for _, resource := range resources {
		inventory, err := r.ListObjects(ctx, resource)
		if err != nil {
			return err
		}
		o.logf("%s: found %s, about %s", resource.GroupResource(), formatObjectCount(inventory.Count()), FormatBytes(inventory.Bytes))
		inventories, totalBytes = append(inventories, inventory), totalBytes+inventory.Bytes
	}
	r.logMutators(ctx, resources, o)
	if err := r.checkSpace(ctx, totalBytes, o); err != nil {
		return fmt.Errorf("the rewrite did not start: %w", err)
	}
	if !r.options.AllowPlaintext {
		r.guardEncryptionOrWarn(ctx, o)
	}
	return r.rewriteAll(ctx, inventories, o)
}

// guardEncryptionOrWarn makes the rewrite stop at plaintext writes. Missing metrics or a missing
// provider cause a warning, because the user may lack access to /metrics or be migrating to a local
// key.
func (r *Rewriter) guardEncryptionOrWarn(ctx context.Context, o RunOptions) {
	switch hasProvider, err := r.EnforceEncryption(ctx); {
	case err != nil:
		o.logf("Warning: cannot check whether the API server encrypts its writes: %v", err)
	case !hasProvider:
		o.Log("Warning: the API server reports no KMS v2 provider; check its --encryption-provider-config")
	}
}

func (r *Rewriter) logMutators(ctx context.Context, resources []schema.GroupVersionResource, o RunOptions) {
	mutators, err := r.ListMutators(ctx)
	if err != nil {
		o.logf("Mutating webhooks and policies are unknown: %v", err)
	}
	for _, resource := range resources {
		for _, mutator := range mutators {
			if mutator.Matches(resource.GroupResource()) {
				o.logf("%s: updates match %s", resource.GroupResource(), mutator.Description)
			}
		}
	}
}

func (r *Rewriter) checkSpace(ctx context.Context, totalBytes int64, o RunOptions) error {
	if o.SkipSpaceCheck {
		o.Log("etcd: free space was not checked (--skip-space-check)")
		return nil
	}
	size, err := r.MeasureDatabase(ctx)
	if err != nil {
		return err
	}
	quota, source := r.resolveQuota(ctx, o.Quota)
	o.logf("etcd: %s used of a %s quota (%s)", FormatBytes(size), FormatBytes(quota), source)
	space := Space{Size: size, Quota: quota}
	if err := r.EnforceQuota(space); err != nil {
		return err
	}
	if space.MayPause(totalBytes) {
		o.Log("etcd: space is limited, so the rewrite may pause for compaction")
	}
	return nil
}

func (r *Rewriter) resolveQuota(ctx context.Context, configured int64) (quota int64, source string) {
	if configured > 0 {
		return configured, "from --etcd-quota"
	}
	quota, found := r.DiscoverQuota(ctx)
	if found {
		return quota, "from the etcd pods"
	}
	return quota, "assumed; set --etcd-quota if it differs"
}

// rewriteAll rewrites each resource and logs its summary.
func (r *Rewriter) rewriteAll(ctx context.Context, inventories []*Inventory, o RunOptions) error {
	var rejected, changed int
	for _, inventory := range inventories {
		p, err := r.Rewrite(ctx, inventory)
		if o.OnResourceEnd != nil {
			o.OnResourceEnd(p)
		}
		if err != nil {
			if ctx.Err() != nil {
				err = errors.New("interrupted; run the same command again to resume")
			}
			return fmt.Errorf("%s: stopped at %d of %d: %w", p.Resource, p.Done, p.Total, err)
		}
		o.logf("%s: %s", p.Resource, formatSummary(p, r.options.DryRun))
		rejected, changed = rejected+p.Rejected, changed+p.Changed
	}
	switch {
	case changed > 0 && !r.options.AllowChanges:
		return ErrObjectChange
	case rejected > 0:
		return errObjectsRejected
	}
	return nil
}

func formatObjectCount(count int) string { return english.Plural(count, "object", "") }

func formatSummary(p Progress, dryRun bool) string {
	summary := fmt.Sprintf("%s, %d rewritten, %d rejected", formatObjectCount(p.Done), p.Written, p.Rejected)
	switch {
	case dryRun:
		summary = fmt.Sprintf("dry run of %s, %d would change, %d rejected", formatObjectCount(p.Done), p.Changed, p.Rejected)
	case p.Changed > 0:
		summary += fmt.Sprintf(", %d changed by admission", p.Changed)
	}
	if p.Superseded > 0 {
		summary += fmt.Sprintf(", %d updated or deleted concurrently", p.Superseded)
	}
	return summary
}
