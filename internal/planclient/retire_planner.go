package planclient

import (
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
	"github.com/baokms/baokms/internal/planclient/view"
	"github.com/baokms/baokms/internal/text"
)

// retirementPlanner makes the decisions of PlanRetirement. Its methods perform no I/O.
type retirementPlanner struct{ RetireOptions }

// scanRound is one scan of every source.
type scanRound struct {
	startedAt report.Time
	scans     []retirement.Scan
	// canRepeat is false if a source is a snapshot, which waiting does not change.
	canRepeat bool
}

// findReasonToWait returns "" if etcd can be scanned now, and a refusal if waiting cannot help.
func (p retirementPlanner) findReasonToWait(plan *v1alpha1.KMSRotationPlan, now time.Time) (string, error) {
	status, minimum := plan.Status, plan.Status.EncryptionMinimum
	switch {
	case len(p.AfterRevisions) > 0 && !minimum.AllowsScan(p.Before):
		// Waiting would make a snapshot that already exists appear to postdate the settled minimum.
		return "", p.refuse("--after-revision was read before min_encryption_version=%d settled; "+
			"wait until '%s status %s' advises generating the manifest, then read the revision and take a new snapshot",
			p.Before, p.Command, plan.Name)
	case view.New(plan, now).Stale:
		return "Waiting for the manager to update the plan's status. Check that it is running.", nil
	case !meta.IsStatusConditionTrue(status.Conditions, v1alpha1.ConditionConverged):
		return fmt.Sprintf("Waiting for the nodes to converge. For details, run: %s status %s", p.Command, plan.Name), nil
	case status.ActiveTransitVersion < p.Before:
		return "", p.refuse("the nodes encrypt with version %d; lower --before-version, or rotate the key first", status.ActiveTransitVersion)
	case minimum == nil || minimum.Version < p.Before:
		return fmt.Sprintf("Waiting for the nodes to observe min_encryption_version=%d. Set it in OpenBao if you have not.", p.Before), nil
	case !minimum.AllowsScan(p.Before):
		return fmt.Sprintf("Waiting for min_encryption_version to settle, until %s or later.", report.NewTime(minimum.ScanAfter.Time)), nil
	case status.Phase == v1alpha1.Rewriting && status.Next.WaitingFor == v1alpha1.WaitingForTime:
		return "Waiting for the rewrite to finish.", nil
	}
	return "", nil
}

// dateScan returns the scan of Sources[index] with the fields that show the manager that it
// postdates the settled minimum.
func (p retirementPlanner) dateScan(scan retirement.Scan, index int, isServer bool) retirement.Scan {
	// A management cluster stores many plans, but only this one dates the scan.
	scan.Plans = slices.DeleteFunc(slices.Clone(scan.Plans), func(name string) bool { return name != p.PlanName })
	if len(p.AfterRevisions) > 0 {
		scan.AfterRevision = p.AfterRevisions[index]
	} else if isServer && len(scan.Plans) == 0 {
		scan.AfterRevision = scan.Revision
	}
	return scan
}

// hasMinimumHeld reports whether the minimum that had settled before a scan stayed in effect until
// current was read. current may be nil.
func (p retirementPlanner) hasMinimumHeld(initial, current *v1alpha1.EncryptionMinimum) bool {
	return current.AllowsScan(p.Before) && current.Since.Equal(&initial.Since)
}

// proposeRetirement returns exactly one of a retirement that the manager accepts, a reason to wait
// and scan again, and a refusal.
func (p retirementPlanner) proposeRetirement(in assess.Input, round scanRound) (r *retirement.Retirement, reasonToWait string, err error) {
	if r, err = p.buildRetirement(in, round); err != nil {
		return nil, "", err
	}
	switch reason, message := assess.CheckRetirement(in, r); {
	case reason == "":
		return r, "", nil
	case round.canRepeat && reason == assess.ReasonOldVersionsRetained:
		return nil, "Waiting for the compaction of revisions that use the old versions. This usually takes up to ten minutes.", nil
	case round.canRepeat && reason == assess.ReasonScanTooOld:
		return nil, "Waiting for a scan that is recent enough. " + message, nil
	case reason == assess.ReasonAfterRevisionMissing:
		return nil, "", p.refuse("%s To use a file instead, pass --after-revision.", message)
	default:
		return nil, "", p.refuse("%s: %s", reason, message)
	}
}

func (p retirementPlanner) buildRetirement(in assess.Input, round scanRound) (*retirement.Retirement, error) {
	r := &retirement.Retirement{BeforeVersion: p.Before, PlannedAt: round.startedAt, Backups: p.Backups, Scans: round.scans}
	for _, name := range in.Nodes {
		spec := v1alpha1.KMSNodeReportSpec{ProviderName: in.Plan.Spec.ProviderName, NodeName: name}
		i := slices.IndexFunc(in.Reports, func(r v1alpha1.KMSNodeReport) bool { return r.Spec == spec })
		if i < 0 {
			return nil, p.refuse("%s has no KMSNodeReport; check its node reporter", name)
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

func (p retirementPlanner) buildNode(name string, status v1alpha1.KMSNodeReportStatus) (retirement.Node, error) {
	var entry v1alpha1.NodeRetirement
	var available []int32
	for _, candidate := range status.RetirementPlans {
		available = append(available, candidate.BeforeVersion)
		if candidate.BeforeVersion == p.Before {
			entry = candidate
		}
	}
	node, ok := retirement.NewNode(name, status.Report, entry.Plan, p.Before)
	switch {
	case ok:
		return node, nil
	case entry.Problem != nil:
		return node, p.refuse("the provider on %s refused: %s; %s", name, entry.Problem.Message, entry.Problem.NextStep)
	case entry.Plan == nil && len(available) > 0:
		return node, p.refuse("%s reports plans only for --before-version %s; choose one, or set min_encryption_version to exactly %d",
			name, text.FormatList(available), p.Before)
	}
	return node, p.refuse("%s reports no valid retirement plan; check that its node reporter is from this release", name)
}

// refuse escapes the message, because reports are untrusted.
func (p retirementPlanner) refuse(format string, args ...any) error {
	return refuse("cannot retire the versions below %d: %s", p.Before, text.Escape(fmt.Sprintf(format, args...)))
}
