package main

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// retirementState accumulates the inputs of the retirement as the demo progresses.
type retirementState struct {
	requested        bool
	rewriteStartedAt time.Time
	// scans is the YAML output of `bao-kms-manager evidence`.
	scans          string
	approvedDigest string
	// dryRun is the output of `bao-kms-provider retire-versions` before approval.
	dryRun struct {
		RemovedVersions []int  `json:"removedVersions"`
		StateHash       string `json:"stateHash"`
		NextStateHash   string `json:"nextStateHash"`
	}
}

// renderSpec returns the plan's spec.retirement field as indented YAML.
func (r retirementState) renderSpec() string {
	if !r.requested {
		return ""
	}
	spec := fmt.Sprintf("  retirement:\n    beforeVersion: %d\n", newVersion)
	if r.scans != "" {
		spec += fmt.Sprintf(`    evidence:
      rewriteStartedAt: %s
      rewrite: CHG-1042
      backups: CHG-1043
      scans:
      %s
`, r.rewriteStartedAt.UTC().Format(time.RFC3339), strings.ReplaceAll(strings.TrimSpace(r.scans), "\n", "\n      "))
	}
	if r.approvedDigest != "" {
		spec += "    approvedDigest: " + r.approvedDigest + "\n"
	}
	return spec
}

// requestRetirement updates the plan and waits until the manager accepts a rewrite as evidence.
func (d *demo) requestRetirement(ctx context.Context) error {
	d.retirement.requested = true
	if err := d.applyPlan(ctx); err != nil {
		return err
	}
	return d.waitForPlan(ctx, "{.status.retirement.evidenceFrom}")
}

// rewriteObjects rewrites all encrypted objects. It verifies that etcd uses the old key version
// before the rewrite and not afterward.
func (d *demo) rewriteObjects(ctx context.Context) error {
	before, _, err := d.scanOldVersionUsage(ctx)
	if err != nil {
		return err
	}
	if before == 0 {
		return fmt.Errorf("the scan found no objects that use version %d before the rewrite", oldVersion)
	}
	d.retirement.rewriteStartedAt = time.Now()
	if _, err := d.runManagerCLI(ctx, "rewrite", "secrets", "configmaps", "--kubeconfig", d.kubectl.Kubeconfig()); err != nil {
		return err
	}
	d.addDetail("Compacting etcd, which the API server otherwise does periodically")
	if err := d.etcd.Compact(ctx); err != nil {
		return err
	}
	after, inUse, err := d.scanOldVersionUsage(ctx)
	if err != nil {
		return err
	}
	if inUse {
		return fmt.Errorf("etcd still uses version %d after the rewrite", oldVersion)
	}
	d.addValue(fmt.Sprintf("version %d", oldVersion), fmt.Sprintf("used by %d objects before the rewrite, %d after", before, after))
	return nil
}

// scanOldVersionUsage counts the live objects in etcd that use the old key version. inUse is also
// true if only older revisions use it.
func (d *demo) scanOldVersionUsage(ctx context.Context) (liveObjects int, inUse bool, err error) {
	// The first scan adds the human-readable report to the details.
	if _, err := d.runManagerCLI(ctx, "evidence", d.etcd.Endpoint()); err != nil {
		return 0, false, err
	}
	out, err := d.runManagerCLI(ctx, "evidence", d.etcd.Endpoint(), "--output", "json")
	if err != nil {
		return 0, false, err
	}
	var scan struct {
		Usages []struct {
			TransitVersion int `json:"transitVersion"`
			Live           int `json:"live"`
		} `json:"keyUsage"`
	}
	if err := json.Unmarshal([]byte(out), &scan); err != nil {
		return 0, false, err
	}
	for _, usage := range scan.Usages {
		if usage.TransitVersion == oldVersion {
			liveObjects += usage.Live
			inUse = true
		}
	}
	return liveObjects, inUse, nil
}

func (d *demo) submitEvidence(ctx context.Context) (err error) {
	if d.retirement.scans, err = d.runManagerCLI(ctx, "evidence", d.etcd.Endpoint(), "--output", "evidence"); err != nil {
		return err
	}
	return d.applyPlan(ctx)
}

// reviewRetirement performs a dry run of the retirement on the node.
func (d *demo) reviewRetirement(ctx context.Context) error {
	out, err := d.runProviderCLI(ctx, "retire-versions", "--before-version", strconv.Itoa(newVersion), "--output", "json")
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), &d.retirement.dryRun)
}

func (d *demo) approveRetirement(ctx context.Context) (err error) {
	if d.retirement.approvedDigest, err = d.readPlanField(ctx, ".status.retirement.digest"); err != nil {
		return err
	}
	d.addValue("approvedDigest", d.retirement.approvedDigest)
	return d.applyPlan(ctx)
}

// applyRetirement runs the command from the plan's status while the provider is stopped. The
// command must contain the state hashes from the dry run.
func (d *demo) applyRetirement(ctx context.Context) error {
	command, err := d.readPlanField(ctx, ".status.nodes[0].retirement.command")
	if err != nil {
		return err
	}
	dryRun := d.retirement.dryRun
	name, args, _ := strings.Cut(command, " ")
	if name != filepath.Base(d.binaries.Provider) ||
		!strings.Contains(args, dryRun.StateHash) || !strings.Contains(args, dryRun.NextStateHash) {
		return fmt.Errorf("the command %q in the plan's status does not match the dry run on the node", command)
	}
	d.addDetail("Stopping bao-kms-provider to remove versions %v", dryRun.RemovedVersions)
	if err := d.provider.Stop(); err != nil {
		return err
	}
	// --restart requires systemd or a kubelet, so the demo restarts the provider itself.
	if _, err := d.runProviderCLI(ctx, strings.Fields(strings.Replace(args, " --restart", "", 1))...); err != nil {
		return err
	}
	return d.provider.Start(ctx)
}
