// Package argocd tests kstatus and the Argo CD health checks in deploy/argocd against statuses
// computed by package assess. The scripts run in the same Lua interpreter that Argo CD uses.
package argocd

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	lua "github.com/yuin/gopher-lua"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/plantest"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

var (
	argoCDDir = filepath.Join("..", "..", "..", "deploy", "argocd")
	// The plan script reads the real clock, so the simulated statuses must not have expired.
	startTime = time.Now().Add(time.Hour).Truncate(time.Second)
)

const (
	planScript   = "kmsrotationplan.lua"
	reportScript = "kmsnodereport.lua"
	baoScript    = "openbaocluster.lua"
)

// health is the result of a health check script.
type health struct{ Status, Message string }

// checkHealth compares the status with wantStatus and the message with its golden entry.
func checkHealth(t *testing.T, name string, got health, wantStatus string) {
	t.Helper()
	if got.Status != wantStatus {
		t.Errorf("%s: health = %+v, want status %s", name, got, wantStatus)
	}
	goldentest.CheckEntry(t, name, got.Message)
}

// runHealthCheck runs a script as Argo CD does, with the object in the global obj and only the base
// and table libraries loaded. The os library is available only through require.
func runHealthCheck(t *testing.T, script string, object any) health {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(argoCDDir, script))
	if err != nil {
		t.Fatal(err)
	}
	state := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer state.Close()
	for _, open := range []lua.LGFunction{lua.OpenPackage, lua.OpenBase, lua.OpenTable, lua.OpenOs} {
		state.Push(state.NewFunction(open))
		state.Call(0, 0)
	}
	state.SetGlobal(lua.OsLibName, lua.LNil)
	state.SetGlobal("obj", toLuaValue(state, toJSONValue(t, object)))
	if err := state.DoString(string(text)); err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	result, ok := state.Get(-1).(*lua.LTable)
	if !ok {
		t.Fatalf("%s returned a %s, want a table", script, state.Get(-1).Type())
	}
	return health{lua.LVAsString(result.RawGetString("status")), lua.LVAsString(result.RawGetString("message"))}
}

// toJSONValue converts an object to generic maps, slices and scalars.
func toJSONValue(t *testing.T, object any) any {
	t.Helper()
	text, err := json.Marshal(object)
	if err != nil {
		t.Fatal(err)
	}
	var tree any
	if err := json.Unmarshal(text, &tree); err != nil {
		t.Fatal(err)
	}
	return tree
}

// toLuaValue converts a decoded JSON value to its Lua equivalent.
func toLuaValue(state *lua.LState, v any) lua.LValue {
	switch v := v.(type) {
	case map[string]any:
		t := state.NewTable()
		for key, value := range v {
			t.RawSetString(key, toLuaValue(state, value))
		}
		return t
	case []any:
		t := state.NewTable()
		for _, value := range v {
			t.Append(toLuaValue(state, value))
		}
		return t
	case string:
		return lua.LString(v)
	case float64:
		return lua.LNumber(v)
	case bool:
		return lua.LBool(v)
	}
	return lua.LNil
}

// The table in the README is the specification for the conditions, Argo CD and kstatus.
func TestPlanHealthInEveryStage(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join(argoCDDir, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]bool{}
	for _, stage := range plantest.Stages(t, startTime) {
		cells := []string{string(stage.WaitingFor)}
		for _, condition := range []string{v1alpha1.ConditionReady, v1alpha1.ConditionReconciling, v1alpha1.ConditionStalled} {
			if meta.IsStatusConditionTrue(stage.Plan.Status.Conditions, condition) {
				cells = append(cells, condition)
			}
		}
		argoCD := runHealthCheck(t, planScript, stage.Plan)
		row := "| " + strings.Join(append(cells, argoCD.Status, computeKstatus(t, stage.Plan).Status.String()), " | ") + " |"
		rows[row] = true
		if !strings.Contains(string(readme), row) {
			t.Errorf("%s: the README has no row %q", stage.Name, row)
		}
		if argoCD.Message != stage.Plan.Status.Next.Message {
			t.Errorf("%s: Argo CD shows %q, want the next step", stage.Name, argoCD.Message)
		}
	}
	if len(rows) != 4 {
		t.Errorf("the stages cover %v, want all 4 rows", rows)
	}
}

func TestPlanHealthWithIncompleteStatus(t *testing.T) {
	retired := func() *v1alpha1.KMSRotationPlan {
		stages := plantest.Stages(t, startTime)
		return stages[len(stages)-1].Plan
	}
	cases := []struct {
		name   string
		change func(*v1alpha1.KMSRotationPlan)
		status string
	}{
		{"no status", func(p *v1alpha1.KMSRotationPlan) { p.Status = v1alpha1.KMSRotationPlanStatus{} }, "Progressing"},
		{"outdated status", func(p *v1alpha1.KMSRotationPlan) { p.Generation++ }, "Progressing"},
		{"outdated failure", func(p *v1alpha1.KMSRotationPlan) {
			p.Generation++
			p.Status.Next.WaitingFor = v1alpha1.WaitingForRepair
		},
			"Progressing"},
		{"expired status", func(p *v1alpha1.KMSRotationPlan) { p.Status.ValidUntil.Time = time.Now().Add(-time.Minute) }, "Degraded"},
		{"unknown state", func(p *v1alpha1.KMSRotationPlan) { p.Status.Next.WaitingFor = "FutureValue" }, "Unknown"},
	}
	for _, c := range cases {
		plan := retired()
		c.change(plan)
		checkHealth(t, c.name, runHealthCheck(t, planScript, plan), c.status)
	}
}

func TestNodeReportHealth(t *testing.T) {
	cases := []struct {
		name   string
		change func(*v1alpha1.KMSNodeReport)
		want   string
	}{
		{"ready", func(*v1alpha1.KMSNodeReport) {}, "Healthy"},
		{"no status", func(r *v1alpha1.KMSNodeReport) { r.Status = v1alpha1.KMSNodeReportStatus{} }, "Progressing"},
		{"unreachable after being ready", func(r *v1alpha1.KMSNodeReport) {
			r.Status.Conditions[0].Status, r.Status.Conditions[0].Message = "False", "report socket not found"
		}, "Degraded"},
		{"API server writes plaintext", func(r *v1alpha1.KMSNodeReport) {
			r.Status.Conditions = append(r.Status.Conditions,
				metav1.Condition{Type: v1alpha1.ConditionAPIServerEncrypting, Status: "False", Message: "plaintext writes"})
		}, "Degraded"},
		{"not ready", func(r *v1alpha1.KMSNodeReport) {
			r.Status.Report.Readiness.Ready, r.Status.Report.Readiness.Reasons = false, []string{"status_stale", "auth_failed"}
		}, "Degraded"},
		{"reachable without a report", func(r *v1alpha1.KMSNodeReport) { r.Status.Report = nil }, "Progressing"},
	}
	stages := plantest.Stages(t, startTime)
	for _, c := range cases {
		report := stages[len(stages)-1].Reports[0].DeepCopy()
		c.change(report)
		checkHealth(t, c.name, runHealthCheck(t, reportScript, report), c.want)
	}
}

func TestOpenBaoClusterHealth(t *testing.T) {
	ready := func(status metav1.ConditionStatus, reason string) metav1.Condition {
		return metav1.Condition{Type: v1alpha1.ConditionReady, Status: status, Reason: reason, Message: "Ready condition message"}
	}
	degraded := func(status metav1.ConditionStatus) metav1.Condition {
		return metav1.Condition{Type: v1alpha1.ConditionDegraded, Status: status, Reason: "DataLost", Message: "Degraded condition message"}
	}
	cases := []struct {
		name       string
		observed   int64
		conditions []metav1.Condition
		want       string
	}{
		{"new", -1, nil, "Progressing"},
		{"outdated status", 1, []metav1.Condition{degraded("True"), ready("True", "Ready")}, "Progressing"},
		{"initializing", 2, []metav1.Condition{degraded("False"), ready("False", "Initializing")}, "Progressing"},
		{"ready", 2, []metav1.Condition{degraded("False"), ready("True", "Ready")}, "Healthy"},
		{"degraded", 2, []metav1.Condition{ready("False", "DataLost"), degraded("True")}, "Degraded"},
		{"ready but degraded", 2, []metav1.Condition{ready("True", "Ready"), degraded("True")}, "Degraded"},
		{"paused", 2, []metav1.Condition{degraded("False"), ready("False", "Paused")}, "Healthy"},
	}
	for _, c := range cases {
		cluster := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Generation: 2},
			Status: v1alpha1.OpenBaoClusterStatus{ObservedGeneration: c.observed, Conditions: c.conditions}}
		checkHealth(t, c.name, runHealthCheck(t, baoScript, cluster), c.want)
	}
}

func TestConfigMapMatchesScripts(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(argoCDDir, "argocd-cm.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var patch corev1.ConfigMap
	if err := yaml.UnmarshalStrict(text, &patch); err != nil {
		t.Fatal(err)
	}
	if patch.Name != "argocd-cm" || len(patch.Data) != 3 {
		t.Errorf("patch targets %s with %d scripts, want argocd-cm with 3", patch.Name, len(patch.Data))
	}
	for kind, file := range map[string]string{"KMSRotationPlan": planScript, "KMSNodeReport": reportScript, "OpenBaoCluster": baoScript} {
		script, err := os.ReadFile(filepath.Join(argoCDDir, file))
		if err != nil {
			t.Fatal(err)
		}
		if patch.Data["resource.customizations.health.kms.baokms.io_"+kind] != string(script) {
			t.Errorf("the ConfigMap's script for %s differs from %s", kind, file)
		}
	}
}
