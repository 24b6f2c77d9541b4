package manager

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/test/framework/managertest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// getTableRow returns the column names and values that `kubectl get` prints for one object. wide
// includes the columns of -o wide.
func getTableRow(t *testing.T, resource, name string, wide bool) (columns []string, row map[string]any) {
	t.Helper()
	raw, err := testenv.Client(t, managertest.Env.API).Discovery().RESTClient().Get().
		AbsPath("/apis/kms.baokms.io/v1alpha1", resource, name).
		SetHeader("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io").DoRaw(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var got metav1.Table
	if err := json.Unmarshal(raw, &got); err != nil {
		t.Fatal(err)
	}
	if len(got.Rows) != 1 {
		t.Fatalf("got %d rows, want 1", len(got.Rows))
	}
	row = map[string]any{}
	for i, c := range got.ColumnDefinitions {
		if c.Priority > 0 && !wide {
			continue
		}
		columns = append(columns, c.Name)
		row[c.Name] = got.Rows[0].Cells[i]
	}
	return columns, row
}

func newCondition(kind string, status metav1.ConditionStatus) metav1.Condition {
	return metav1.Condition{Type: kind, Status: status, Reason: "Test", Message: "m", LastTransitionTime: metav1.NewTime(time.Unix(1e9, 0))}
}

func TestPlanColumns(t *testing.T) {
	t.Parallel()
	plan := &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: managertest.UniqueName(t, "plan")}}
	plan.Spec.ProviderName, plan.Spec.Nodes.Names = "openbao-kms-workload-a", []string{"cp-1"}
	managertest.CreateObject(t, plan)

	columns, row := getTableRow(t, "kmsrotationplans", plan.Name, false)
	if want := []string{"Name", "Phase", "Version", "Nodes", "Ready", "Retirement", "Next", "Age"}; !slices.Equal(columns, want) {
		t.Errorf("columns %v, want %v", columns, want)
	}
	for _, c := range columns[1:7] {
		if row[c] != nil && row[c] != "" {
			t.Errorf("column %s = %v, want it empty before the first status update", c, row[c])
		}
	}

	plan.Status.Phase = v1alpha1.Retiring
	plan.Status.ActiveTransitVersion = 3
	plan.Status.Summary = &v1alpha1.PlanSummary{Nodes: "3/3", Retirement: "1/3 applied", Next: "ApplyRetirement on cp-2"}
	plan.Status.Conditions = []metav1.Condition{
		newCondition(v1alpha1.ConditionConverged, metav1.ConditionTrue), newCondition(v1alpha1.ConditionReady, metav1.ConditionFalse),
	}
	if err := managertest.Env.Client.Status().Update(t.Context(), plan, strict); err != nil {
		t.Fatal(err)
	}
	_, row = getTableRow(t, "kmsrotationplans", plan.Name, true)
	delete(row, "Age")
	want := map[string]any{"Name": plan.Name, "Provider": "openbao-kms-workload-a", "Phase": "Retiring", "Version": 3.0, "Nodes": "3/3",
		"Ready": "False", "Next": "ApplyRetirement on cp-2", "Retirement": "1/3 applied"}
	if fmt.Sprint(row) != fmt.Sprint(want) {
		t.Errorf("row\n%v, want\n%v", row, want)
	}
}

func TestNodeReportColumns(t *testing.T) {
	t.Parallel()
	o := managertest.CreateObject(t, managertest.NewObject("KMSNodeReport", "openbao-kms-workload-a."+managertest.UniqueName(t, "cp-1"),
		managertest.Fields{"spec": managertest.Fields{"providerName": "openbao-kms-workload-a", "nodeName": managertest.UniqueName(t, "cp-1")}}))
	columns, _ := getTableRow(t, "kmsnodereports", o.GetName(), false)
	if want := []string{
		"Name", "Reachable", "Ready", "Version", "Rotation", "Preflight", "Encrypting", "Seen", "Age",
	}; !slices.Equal(columns, want) {
		t.Errorf("columns %v, want %v", columns, want)
	}
	reachable, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&v1alpha1.KMSNodeReportStatus{
		ObservedAt: &metav1.Time{Time: time.Now().Add(-2*time.Hour - time.Minute)},
		Conditions: []metav1.Condition{
			newCondition(v1alpha1.ConditionProviderReachable, metav1.ConditionFalse),
			newCondition(v1alpha1.ConditionAPIServerEncrypting, metav1.ConditionUnknown),
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	reachable["report"] = loadReportFields("node-rotating.json")
	o.Object["status"] = managertest.NormalizeJSON(reachable)
	if err := managertest.Env.Client.Status().Update(t.Context(), o, strict); err != nil {
		t.Fatal(err)
	}
	_, row := getTableRow(t, "kmsnodereports", o.GetName(), true)
	delete(row, "Age")
	want := map[string]any{"Name": o.GetName(), "Provider": "openbao-kms-workload-a", "Node": managertest.UniqueName(t, "cp-1"),
		"Reachable": "False", "Ready": true, "Version": 2.0,
		"Rotation": "pending", "Preflight": "warn", "Encrypting": "Unknown", "Seen": "121m"}
	if fmt.Sprint(row) != fmt.Sprint(want) {
		t.Errorf("row\n%v, want\n%v", row, want)
	}
}

// Printer columns and scripts rely on these constraints.
func TestPlanStatusValidation(t *testing.T) {
	t.Parallel()
	plan := managertest.CreateObject(t, managertest.NewObject("KMSRotationPlan", managertest.UniqueName(t, "plan"), managertest.Fields{"spec": planSpec(nil)}))
	node := func(f managertest.Fields) managertest.Fields {
		f["name"] = "cp-1"
		f["ready"] = true
		return managertest.Fields{"nodes": []any{f}}
	}
	cases := []struct {
		name   string
		status managertest.Fields
		field  string // empty if the status is valid
		detail string
	}{
		{"unknown phase", managertest.Fields{"phase": "Done"}, "status.phase", `Unsupported value: "Done"`},
		{"unknown retirement state", node(managertest.Fields{"retirement": managertest.Fields{"state": "Done"}}),
			"status.nodes[0].retirement.state", `Unsupported value: "Done"`},
		{"retirement state Changed", node(managertest.Fields{"retirement": managertest.Fields{"state": "Changed"}}), "", ""},
		{"duplicate node", managertest.Fields{"nodes": []any{managertest.Fields{"name": "a", "ready": true}, managertest.Fields{"name": "a", "ready": true}}},
			"status.nodes[1]", "Duplicate value"},
		{"node without ready", managertest.Fields{"nodes": []any{managertest.Fields{"name": "a"}}}, "status.nodes[0].ready", "Required value"},
		{"unknown field", managertest.Fields{"phases": "Retired"}, "status.phases", "unknown field"},
	}
	for _, phase := range []v1alpha1.Phase{v1alpha1.Observing, v1alpha1.Rotating, v1alpha1.Settling, v1alpha1.Steady,
		v1alpha1.Rewriting, v1alpha1.Retiring, v1alpha1.Degraded} {
		cases = append(cases, struct {
			name   string
			status managertest.Fields
			field  string
			detail string
		}{string(phase), managertest.Fields{"phase": phase}, "", ""})
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			o := plan.DeepCopy()
			o.Object["status"] = managertest.NormalizeJSON(c.status)
			err := managertest.Env.Client.Status().Update(t.Context(), o, client.DryRunAll, strict)
			if c.field != "" {
				assertRejected(t, err, c.field, c.detail)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
}
