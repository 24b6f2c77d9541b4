package provider

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/planfile"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// generatePlanFile returns the file that retires version 1 on p.
func generatePlanFile(t *testing.T, p *framework.Provider) string {
	t.Helper()
	return kmstest.RenderNodePlanFile(t, kmstest.MustRunCommand(t, p, 0, "retire-versions", "--before-version", "2").Report)
}

// writePlanFile saves content and returns the arguments that apply it.
func writePlanFile(t *testing.T, content string) []string {
	t.Helper()
	path := filepath.Join(testenv.Dir(t), "plan.yaml")
	must.Succeed(t, os.WriteFile(path, []byte(content), 0o600))
	return []string{"retire-versions", "--apply", "--plan", path}
}

func TestApplyPlanFile(t *testing.T) {
	t.Parallel()
	s := newRetirementFixture(t)
	p := s.provider
	args := append(writePlanFile(t, strings.ReplaceAll(generatePlanFile(t, p), "\n", "\r\n")), "--restart=false")
	for range 2 {
		kmstest.MustRunCommand(t, p, 0, args...)
	}
	must.Succeed(t, p.Start(t.Context()))
	kmstest.AssertDecrypt(t, p, s.oldSeed, codes.NotFound)

	// The file cannot be replayed after a restoration.
	restore := []string{"restore-versions", "--versions", "1"}
	kmstest.ApplyChange(t, p, kmstest.PlanChange(t, p, restore...), restore...)
	must.Succeed(t, p.Stop())
	if check := kmstest.MustRunCommand(t, p, 4, args...).Check("plan.reviewed"); check.Reason != "plan_stale" {
		t.Errorf("replay: got %+v, want plan_stale", check)
	}
	must.Succeed(t, p.Start(t.Context()))
	kmstest.AssertDecrypt(t, p, s.oldSeed, codes.OK)
}

func TestPlanFileIsValidatedBeforeStoppingAsRoot(t *testing.T) {
	t.Parallel()
	prereq.RequireRoot(t, "restart the provider")
	s := newRetirementFixture(t)
	must.Succeed(t, s.provider.Start(t.Context()))
	c, err := config.Load(s.provider.Files.Config)
	must.Succeed(t, err)
	file, provider := generatePlanFile(t, s.provider), c.Transit.KeyIDScope.ProviderName
	forge := func(edit func(*retirement.Node)) string {
		r, err := planfile.Parse([]byte(file), provider, c.Fingerprint())
		must.Succeed(t, err)
		edit(&r.Nodes[0])
		return kmstest.RenderPlanFile(t, provider, r)
	}
	assertOutcome := func(content string, wantCode int, wantText string, flags ...string) {
		t.Helper()
		cmd, dir := s.newRestartCommand(t, "", append(writePlanFile(t, content), flags...))
		out, _ := cmd.CombinedOutput()
		_, err := os.Stat(filepath.Join(dir, "stop"))
		// The fake systemctl fails, so a command that tries to stop the provider exits with 5.
		if code := cmd.ProcessState.ExitCode(); code != wantCode || (err == nil) != (code == 5) || !strings.Contains(string(out), wantText) {
			t.Errorf("exit code %d, stopped %t; want %d and %q:\n%s", code, err == nil, wantCode, wantText, out)
		}
	}
	otherHash := "sha256:" + strings.Repeat("0", 64)
	assertOutcome(strings.Replace(file, "CHG-1043", "CHG-1", 1), 4, retirement.ErrEdited.Error())
	assertOutcome(forge(func(n *retirement.Node) { n.Fingerprint = "cfg1.other" }), 4, planfile.ErrOtherCluster.Error())
	assertOutcome(forge(func(n *retirement.Node) { n.Name, n.StateHash = "cp-7", otherHash }), 4, "cp-7")
	assertOutcome(forge(func(n *retirement.Node) { n.NextStateHash = otherHash }), 4, "plan_differs")
	assertOutcome(forge(func(n *retirement.Node) { n.ActiveKeyIDHash = "other" }), 4, "plan_differs")
	assertOutcome(file, 0, "plan.outcome", "--dry-run")
	assertOutcome(file, 5, "systemctl stop")

	_, err = s.bao.Rotate(t.Context(), s.bao.Key())
	must.Succeed(t, err)
	kmstest.WaitForActiveVersion(t, s.provider, 3)
	assertOutcome(file, 4, "version 3", "--output", "json")
}

func TestPlanFileInMemoryMode(t *testing.T) {
	t.Parallel()
	bao := kmstest.StartOpenBao(t)
	_, err := bao.Rotate(t.Context(), bao.Key())
	must.Succeed(t, err)
	must.Succeed(t, bao.ConfigureKey(t.Context(), bao.Key(), map[string]any{"min_encryption_version": 2}))
	startProvider := func(retiredBefore int) *framework.Provider {
		return testenv.Provider(t, bao, framework.ProviderConfig{Fields: map[string]any{
			"state.mode": "memory", "state.path": nil, "state.retiredBefore": retiredBefore, "rotation.activationDelay": nil}})
	}
	unchanged := startProvider(0)
	r := getReportDocument[report.NodeReport](t, unchanged, "/v1/report")
	node, ok := retirement.NewNode("pod-a", r, nil, 2)
	if !ok || !node.InMemory || len(node.RemovedVersions) != 1 {
		t.Fatalf("NewNode() = %+v, %t; want a node in memory mode that removes version 1", node, ok)
	}
	args := writePlanFile(t, kmstest.RenderPlanFile(t, r.Provider.Name,
		&retirement.Retirement{BeforeVersion: 2, PlannedAt: r.GeneratedAt, Backups: "none", Nodes: []retirement.Node{node}}))
	if check := kmstest.MustRunCommand(t, unchanged, 4, args...).Check("plan.reviewed"); check.Reason != "state_in_memory" {
		t.Errorf("without state.retiredBefore: got %+v, want state_in_memory", check)
	}
	updated := startProvider(2)
	kmstest.MustRunCommand(t, updated, 0, args...)

	_, err = bao.Rotate(t.Context(), bao.Key())
	must.Succeed(t, err)
	if check := kmstest.MustRunCommand(t, updated, 4, args...).Check("plan.reviewed"); check.Reason != "plan_stale" {
		t.Errorf("after a rotation: got %+v, want plan_stale", check)
	}
}
