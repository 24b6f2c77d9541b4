package kmstest

import (
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/planfile"
	"github.com/baokms/baokms/internal/provider/cli/output"
)

// RenderPlanFile sets the digest of r and returns a file for retire-versions --plan.
func RenderPlanFile(t *testing.T, provider string, r *retirement.Retirement) string {
	t.Helper()
	r.Digest = r.ComputeDigest(provider)
	file, err := planfile.Render(planfile.Metadata{Name: "main"}, map[string]any{"providerName": provider, "retirement": r})
	if err != nil {
		t.Fatal(err)
	}
	return string(file)
}

// RenderNodePlanFile returns a file that approves the plan that retire-versions printed on one
// node. It has no scans, which only the manager requires. Its backup statement is "CHG-1043".
func RenderNodePlanFile(t *testing.T, plan output.Report) string {
	t.Helper()
	node := retirement.Node{
		Name: "cp-1", Fingerprint: plan.Provider.Fingerprint, ActiveKeyIDHash: plan.ActiveKeyIDHash,
		StateHash: plan.StateHash, NextStateHash: plan.NextStateHash,
	}
	for _, version := range plan.RemovedVersions {
		node.RemovedVersions = append(node.RemovedVersions, int32(version))
	}
	return RenderPlanFile(t, plan.Provider.Name, &retirement.Retirement{
		BeforeVersion: int32(plan.BeforeVersion), PlannedAt: report.NewTime(time.Now()), Backups: "CHG-1043", Nodes: []retirement.Node{node},
	})
}
