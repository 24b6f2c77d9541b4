package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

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
	if err := d.followAdvice("Rewrite")(ctx); err != nil {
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

// planRetirement scans etcd and replaces the plan's manifest with one that approves the retirement.
func (d *demo) planRetirement(ctx context.Context) error {
	command, err := d.waitForAdvice(ctx, "PlanRetirement")
	if err != nil {
		return err
	}
	// The command scans kubeadm's etcd by default.
	command = strings.Replace(command, " --before-version", " --etcd "+d.etcd.Endpoint()+" --before-version", 1)
	if _, err := d.runShell(ctx, command); err != nil {
		return err
	}
	manifest, err := os.ReadFile(d.path("plan.yaml"))
	if err != nil {
		return err
	}
	d.addValue("command", "kubectl apply -f plan.yaml")
	return d.applyManifest(ctx, string(manifest))
}

// applyRetirement applies the approved manifest on the node. The command can restart only a systemd
// service or a static pod, so the demo restarts the provider itself.
func (d *demo) applyRetirement(ctx context.Context) error {
	command, err := d.waitForAdvice(ctx, "ApplyRetirement")
	if err != nil {
		return err
	}
	d.addDetail("Stopping bao-kms-provider")
	if err := d.provider.Stop(); err != nil {
		return err
	}
	if _, err := d.runShell(ctx, command+" --restart=false"); err != nil {
		return err
	}
	return d.provider.Start(ctx)
}
