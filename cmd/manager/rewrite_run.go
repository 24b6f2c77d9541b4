package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/rewrite"
	"github.com/baokms/baokms/internal/text"
)

const (
	insufficientSpaceRemedy = `If etcd's --quota-backend-bytes is higher, pass it as --etcd-quota. Otherwise run
'etcdctl defrag' on one member at a time, or raise the quota, and try again.
For a database without a quota, such as kine, use --skip-space-check.`

	noSpaceRemedy = `To restore writes:
  1. Read the current revision:   etcdctl endpoint status --write-out=json
  2. Discard older revisions:     etcdctl compact --physical REVISION
  3. On one member at a time:     etcdctl defrag
  4. Clear the alarm:             etcdctl alarm disarm
Then run this command again with --etcd-quota set to etcd's --quota-backend-bytes.`

	objectChangeRemedy = `Objects listed as "would change" were not modified. Restore any listed as "changed"
from their manifests. Use --dry-run to list all affected objects. Then exempt
your user from the webhook or policy, or accept the changes with --allow-changes.`

	plaintextRemedy = `Objects that were already processed may now be stored in plaintext. List the kms
provider first in the EncryptionConfiguration, wait until every API server has
loaded it, and run this command again. To decrypt objects, use --allow-plaintext.`
)

// rewriteRun is one execution of the rewrite command.
type rewriteRun struct {
	*app
	cluster        *kubeconfigFlags
	options        rewrite.Options
	quota          int64 // in bytes; zero without --etcd-quota
	skipSpaceCheck bool
	planName       string
	planCluster    kubeconfigFlags // zero if the plan is in the cluster being rewritten
	ignorePlans    bool
	allowPlaintext bool

	rewriter *rewrite.Rewriter
	line     *cli.Progress
	start    time.Time // when the current resource was started
	state    rewrite.State
}

// execute lists all resources and checks etcd's space before it writes the first object.
func (r *rewriteRun) execute(ctx context.Context, resources []schema.GroupVersionResource) error {
	defer r.line.Clear()
	var inventories []*rewrite.Inventory
	var bytes int64
	for _, resource := range resources {
		inventory, err := r.rewriter.ListObjects(ctx, resource)
		if err != nil {
			return err
		}
		r.printLine("%s: found %s, about %s", resource.GroupResource(), formatObjectCount(inventory.Count()), rewrite.FormatBytes(inventory.Bytes))
		inventories, bytes = append(inventories, inventory), bytes+inventory.Bytes
	}
	r.printMutators(ctx, resources)
	if err := r.checkSpace(ctx, bytes); err != nil {
		return fmt.Errorf("the rewrite did not start: %w", err)
	}
	if !r.allowPlaintext {
		r.enforceEncryption(ctx)
	}
	return r.rewriteAll(ctx, inventories)
}

// enforceEncryption only warns about missing metrics or a missing provider, because the user may
// lack access to /metrics or be migrating to a local key.
func (r *rewriteRun) enforceEncryption(ctx context.Context) {
	switch hasProvider, err := r.rewriter.EnforceEncryption(ctx); {
	case err != nil:
		r.printLine("Warning: cannot check whether the API server encrypts its writes: %v", err)
	case !hasProvider:
		r.printLine("Warning: the API server reports no KMS v2 provider; check its --encryption-provider-config")
	}
}

func (r *rewriteRun) printMutators(ctx context.Context, resources []schema.GroupVersionResource) {
	mutators, err := r.rewriter.ListMutators(ctx)
	if err != nil {
		r.printLine("Mutating webhooks and policies are unknown: %v", err)
	}
	for _, resource := range resources {
		for _, mutator := range mutators {
			if mutator.Matches(resource.GroupResource()) {
				r.printLine("%s: updates match %s", resource.GroupResource(), mutator.Description)
			}
		}
	}
}

func (r *rewriteRun) checkSpace(ctx context.Context, bytes int64) error {
	if r.skipSpaceCheck {
		r.printLine("etcd: free space was not checked (--skip-space-check)")
		return nil
	}
	size, err := r.rewriter.MeasureDatabase(ctx)
	if err != nil {
		return err
	}
	quota, source := r.resolveQuota(ctx)
	r.printLine("etcd: %s used of a %s quota (%s)", rewrite.FormatBytes(size), rewrite.FormatBytes(quota), source)
	space := rewrite.Space{Size: size, Quota: quota}
	if err := r.rewriter.EnforceQuota(space); err != nil {
		return err
	}
	if space.MayPause(bytes) {
		r.printLine("etcd: space is limited, so the rewrite may pause for compaction")
	}
	return nil
}

func (r *rewriteRun) resolveQuota(ctx context.Context) (quota int64, source string) {
	if r.quota > 0 {
		return r.quota, "from --etcd-quota"
	}
	quota, found := r.rewriter.DiscoverQuota(ctx)
	if found {
		return quota, "from the etcd pods"
	}
	return quota, "assumed; set --etcd-quota if it differs"
}

// rewriteAll rewrites each resource and prints a summary line for it.
func (r *rewriteRun) rewriteAll(ctx context.Context, inventories []*rewrite.Inventory) error {
	var rejected, changed int
	for _, inventory := range inventories {
		r.start = time.Now()
		p, err := r.rewriter.Rewrite(ctx, inventory)
		if err != nil {
			if ctx.Err() != nil {
				err = errors.New("interrupted; run the same command again to resume")
			}
			return fmt.Errorf("%s: stopped at %d of %d: %w", p.Resource, p.Done, p.Total, err)
		}
		r.printLine("%s: %s", p.Resource, formatSummary(p, r.options.DryRun))
		rejected, changed = rejected+p.Rejected, changed+p.Changed
	}
	switch {
	case changed > 0 && !r.options.AllowChanges:
		return rewrite.ErrObjectChange
	case rejected > 0:
		return errors.New("rejected objects may remain in plaintext or under an old key; fix the errors above and run the same command again")
	case !r.options.DryRun:
		r.printLine("Run '%s evidence' to verify how the objects are stored.", r.commandName())
	}
	return nil
}

func (r *rewriteRun) printLine(format string, args ...any) {
	r.line.Clear()
	fmt.Fprintf(r.stdout, format+"\n", args...)
}

// showProgress prints problems and pauses as permanent lines, so that they also appear in logs.
func (r *rewriteRun) showProgress(p rewrite.Progress, problem error) {
	if problem != nil {
		r.line.Clear()
		fmt.Fprintf(r.stderr, "%s: %s %s\n", labelProblem(problem), p.Resource, text.Escape(problem.Error()))
	}
	if p.State == rewrite.WaitingForCompaction && r.state != p.State {
		r.printLine("%s: paused at %d of %d until etcd is compacted, typically within 10 minutes", p.Resource, p.Done, p.Total)
	}
	r.state = p.State
	r.line.Show("%s: %s", p.Resource, formatProgress(p, time.Since(r.start)))
}

func labelProblem(problem error) string {
	var change *rewrite.ChangeError
	switch {
	case !errors.As(problem, &change):
		return "rejected"
	case change.Stored:
		return "changed"
	}
	return "would change"
}

// formatProgress returns a progress line such as "34120 of 100000, 480/s, 2m17s left".
func formatProgress(p rewrite.Progress, elapsed time.Duration) string {
	line := fmt.Sprintf("%d of %d", p.Done, p.Total)
	switch {
	case p.State != rewrite.Patching:
		line += ", " + string(p.State)
	case p.Done > 0 && elapsed >= time.Second:
		left := time.Duration(float64(elapsed) / float64(p.Done) * float64(p.Total-p.Done))
		line += fmt.Sprintf(", %.0f/s, %s left", float64(p.Done)/elapsed.Seconds(), left.Round(time.Second))
	}
	return line
}

func formatObjectCount(count int) string { return english.Plural(count, "object", "") }

func formatSummary(p rewrite.Progress, dryRun bool) string {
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

// explainRewriteError adds the recovery steps and the exit code.
func explainRewriteError(err error) error {
	switch {
	case errors.Is(err, rewrite.ErrInsufficientSpace):
		return cli.Exit(cli.ExitCheckFailed, fmt.Errorf("%w\n%s", err, insufficientSpaceRemedy))
	case errors.Is(err, rewrite.ErrObjectChange):
		return cli.Exit(cli.ExitCheckFailed, fmt.Errorf("%w\n%s", err, objectChangeRemedy))
	case errors.Is(err, rewrite.ErrPlaintextWrites):
		return cli.Exit(cli.ExitCheckFailed, fmt.Errorf("%w\n%s", err, plaintextRemedy))
	case errors.Is(err, rewrite.ErrNoSpaceAlarm):
		return runtimeError(fmt.Errorf("%w\n%s", err, noSpaceRemedy))
	case errors.Is(err, rewrite.ErrSizeUnknown):
		return runtimeError(fmt.Errorf("%w; check your access to /metrics and etcd's health, "+
			"or verify its free space and use --skip-space-check", err))
	}
	return runtimeError(err)
}
