package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
	"github.com/baokms/baokms/internal/text"
)

const (
	retirePollInterval = time.Second
	// maxRescanDelay limits the backoff between scans, each of which downloads the whole database.
	maxRescanDelay = 2 * time.Minute
)

// retirementPlanner generates a retirement that the manager accepts.
type retirementPlanner struct {
	app      *app
	reader   client.Reader
	sources  *scanSources
	planName string
	before   int32
	backups  string
	// lastProgress is the most recently printed reason for waiting.
	lastProgress string
}

// generatePlan returns the live plan with a new spec.retirement. It waits, until ctx ends, for the
// conditions that resolve without an administrator.
func (p *retirementPlanner) generatePlan(ctx context.Context) (*v1alpha1.KMSRotationPlan, error) {
	for delay := retirePollInterval; ; delay = min(2*delay, maxRescanDelay) {
		minimum, err := p.waitUntilScanCounts(ctx)
		if err != nil {
			return nil, err
		}
		// The local clock can be behind the manager's.
		plannedAt := max(report.NewTime(time.Now()), report.NewTime(minimum.ScanAfter.Time))
		scans, canRepeat, err := p.scanAll(ctx)
		if err != nil {
			return nil, err
		}
		in, err := p.readInput(ctx)
		if err != nil {
			return nil, err
		}
		if current := in.Plan.Status.EncryptionMinimum; !current.AllowsScan(p.before) || !current.Since.Equal(&minimum.Since) {
			continue // The minimum did not hold during the scan.
		}
		r, err := p.buildRetirement(in, plannedAt, scans)
		if err != nil {
			return nil, err
		}
		switch reason, message := assess.CheckRetirement(in, r); {
		case reason == "":
			in.Plan.Spec.Retirement = r
			return in.Plan, nil
		case canRepeat && reason == assess.ReasonOldVersionsRetained:
			err = p.wait(ctx, delay, "Waiting for the compaction of revisions that use the old versions. This usually takes up to ten minutes.")
		case canRepeat && reason == assess.ReasonScanTooOld:
			err = p.wait(ctx, delay, fmt.Sprintf("Waiting for a scan that is recent enough. %s", message))
		case reason == assess.ReasonAfterRevisionMissing:
			err = p.newRejection("%s To use a file instead, pass --after-revision.", message)
		default:
			err = p.newRejection("%s: %s", reason, message)
		}
		if err != nil {
			return nil, err
		}
	}
}

// waitUntilScanCounts returns the settled min_encryption_version.
func (p *retirementPlanner) waitUntilScanCounts(ctx context.Context) (*v1alpha1.EncryptionMinimum, error) {
	for {
		plans, err := readPlans(ctx, p.reader, p.planName)
		if err != nil {
			return nil, err
		}
		status := plans[0].Status
		progress, err := p.findReasonToWait(&plans[0])
		if err != nil || progress == "" {
			return status.EncryptionMinimum, err
		}
		if err := p.wait(ctx, retirePollInterval, progress); err != nil {
			return nil, err
		}
	}
}

// findReasonToWait returns "" if etcd can be scanned now, and an error if waiting cannot help.
func (p *retirementPlanner) findReasonToWait(plan *v1alpha1.KMSRotationPlan) (string, error) {
	status, minimum := plan.Status, plan.Status.EncryptionMinimum
	switch {
	case len(p.sources.afterRevisions) > 0 && !minimum.AllowsScan(p.before):
		// Waiting would make a snapshot that already exists appear to postdate the settled minimum.
		return "", p.newRejection("--after-revision was read before min_encryption_version=%d settled; "+
			"wait until '%s status %s' advises generating the manifest, then read the revision and take a new snapshot",
			p.before, p.app.commandName(), plan.Name)
	case status.ObservedGeneration != plan.Generation || status.ValidUntil == nil || status.ValidUntil.Time.Before(time.Now()):
		return "Waiting for the manager to update the plan's status. Check that it is running.", nil
	case !meta.IsStatusConditionTrue(status.Conditions, v1alpha1.ConditionConverged):
		return fmt.Sprintf("Waiting for the nodes to converge. For details, run: %s status %s", p.app.commandName(), plan.Name), nil
	case status.ActiveTransitVersion < p.before:
		return "", p.newRejection("the nodes encrypt with version %d; lower --before, or rotate the key first", status.ActiveTransitVersion)
	case minimum == nil || minimum.Version < p.before:
		return fmt.Sprintf("Waiting for the nodes to observe min_encryption_version=%d. Set it in OpenBao if you have not.", p.before), nil
	case !minimum.AllowsScan(p.before):
		return fmt.Sprintf("Waiting for min_encryption_version to settle, until %s or later.", report.NewTime(minimum.ScanAfter.Time)), nil
	case status.Phase == v1alpha1.Rewriting && status.Next.WaitingFor == v1alpha1.WaitingForTime:
		return "Waiting for the rewrite to finish.", nil
	}
	return "", nil
}

// readInput reads the plan and the reports. It takes the node names from the status, so that the
// user needs no access to Nodes.
func (p *retirementPlanner) readInput(ctx context.Context) (assess.Input, error) {
	plans, err := readPlans(ctx, p.reader, p.planName)
	if err != nil {
		return assess.Input{}, err
	}
	var reports v1alpha1.KMSNodeReportList
	if err := p.reader.List(ctx, &reports); err != nil {
		return assess.Input{}, runtimeError(fmt.Errorf("reading KMSNodeReports: %w", err))
	}
	in := assess.Input{Plan: &plans[0], Reports: reports.Items, Now: time.Now()}
	for _, n := range in.Plan.Status.Nodes {
		in.Nodes = append(in.Nodes, n.Name)
	}
	return in, nil
}

func (p *retirementPlanner) buildRetirement(in assess.Input, at report.Time, scans []retirement.Scan) (*retirement.Retirement, error) {
	r := &retirement.Retirement{BeforeVersion: p.before, PlannedAt: at, Backups: p.backups, Scans: scans}
	for _, name := range in.Nodes {
		spec := v1alpha1.KMSNodeReportSpec{ProviderName: in.Plan.Spec.ProviderName, NodeName: name}
		i := slices.IndexFunc(in.Reports, func(r v1alpha1.KMSNodeReport) bool { return r.Spec == spec })
		if i < 0 {
			return nil, p.newRejection("%s has no KMSNodeReport; check its node reporter", name)
		}
		node, err := p.buildNode(name, in.Reports[i].Status)
		if err != nil {
			return nil, err
		}
		r.Nodes = append(r.Nodes, node)
	}
	r.Digest = r.ComputeDigest(in.Plan.Spec.ProviderName)
	return r, nil
}

func (p *retirementPlanner) buildNode(name string, status v1alpha1.KMSNodeReportStatus) (retirement.Node, error) {
	var entry v1alpha1.NodeRetirement
	var available []int32
	for _, candidate := range status.RetirementPlans {
		available = append(available, candidate.BeforeVersion)
		if candidate.BeforeVersion == p.before {
			entry = candidate
		}
	}
	node, ok := retirement.NewNode(name, status.Report, entry.Plan, p.before)
	switch {
	case ok:
		return node, nil
	case entry.Problem != nil:
		return node, p.newRejection("the provider on %s refused: %s; %s", name, entry.Problem.Message, entry.Problem.NextStep)
	case entry.Plan == nil && len(available) > 0:
		return node, p.newRejection("%s reports plans only for --before %s; choose one, or set min_encryption_version to exactly %d",
			name, text.FormatList(available), p.before)
	}
	return node, p.newRejection("%s reports no valid retirement plan; check that its node reporter is from this release", name)
}

// newRejection returns an error with exit code 4. It escapes the message, because reports are
// untrusted.
func (p *retirementPlanner) newRejection(format string, args ...any) error {
	return cli.Exit(cli.ExitCheckFailed,
		fmt.Errorf("cannot retire the versions below %d: %s", p.before, text.Escape(fmt.Sprintf(format, args...))))
}

// wait prints progress if it has changed, and sleeps.
func (p *retirementPlanner) wait(ctx context.Context, delay time.Duration, progress string) error {
	if progress != p.lastProgress {
		p.lastProgress = progress
		fmt.Fprintln(p.app.stderr, progress)
	}
	select {
	case <-ctx.Done():
		return runtimeError(ctx.Err())
	case <-time.After(delay):
		return nil
	}
}
