package manager

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/test/framework/managertest"
)

// The KMSNodeReport schema must not prune or alter any field of a provider's report.
func TestNodeReportRoundTrip(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"node-healthy.json", "node-rotating.json", "node-starting.json"} {
		t.Run(file, func(t *testing.T) {
			want := managertest.LoadDocument[report.NodeReport](t, file)
			o := managertest.CreateObject(t, managertest.NewObject("KMSNodeReport", want.Provider.Name+"."+managertest.UniqueName(t, "node"),
				managertest.Fields{"spec": managertest.Fields{"providerName": want.Provider.Name, "nodeName": managertest.UniqueName(t, "node")}}))
			o.Object["status"] = managertest.NormalizeJSON(managertest.Fields{
				"observedAt": "2026-11-30T06:15:00Z",
				"report":     loadReportFields(file),
				"retirementPlans": []any{
					managertest.Fields{"beforeVersion": 2, "plan": loadReportFields("plan-nothing-to-do.json")},
					managertest.Fields{"beforeVersion": 3, "plan": loadReportFields("plan.json")},
					managertest.Fields{"beforeVersion": 4, "problem": loadReportFields("problem.json")},
				},
			})
			written := managertest.NormalizeJSON(o.Object["status"].(map[string]any))
			if err := managertest.Env.Client.Status().Update(t.Context(), o, strict); err != nil {
				t.Fatal(err)
			}
			if got := managertest.GetObject(t, o).Object["status"]; !reflect.DeepEqual(got, written) {
				t.Errorf("stored status:\n%v\nwant:\n%v", got, written)
			}

			var typed v1alpha1.KMSNodeReport
			typed.Name = o.GetName()
			managertest.GetObject(t, &typed)
			assertSameDocument(t, typed.Status.Report, want)
			if plans := typed.Status.RetirementPlans; len(plans) != 3 {
				t.Errorf("got %d retirement plans, want 3", len(plans))
			} else {
				assertSameDocument(t, plans[0].Plan, managertest.LoadDocument[report.RetirementPlan](t, "plan-nothing-to-do.json"))
				assertSameDocument(t, plans[1].Plan, managertest.LoadDocument[report.RetirementPlan](t, "plan.json"))
				assertSameDocument(t, plans[2].Problem, managertest.LoadDocument[report.Problem](t, "problem.json"))
			}
		})
	}
}

// assertSameDocument compares two documents in the canonical encoding that report.Decode requires.
func assertSameDocument[D report.Document](t *testing.T, got, want *D) {
	t.Helper()
	if got == nil {
		t.Fatalf("stored status has no %T", *want)
	}
	a, err := report.Encode(got)
	if err != nil {
		t.Fatal(err)
	}
	b, err := report.Encode(want)
	if err != nil {
		t.Fatal(err)
	}
	if string(a) != string(b) {
		t.Errorf("stored document:\n%s\nwant:\n%s", a, b)
	}
	if _, err := report.Decode[D](a); err != nil {
		t.Errorf("decoding the stored document: %v", err)
	}
}

// A report with the maximum number of key versions must fit within the API server's request size
// limit and CEL cost budget. The test is not parallel because the request needs about 3 s of CPU
// time and the API server aborts it after 34 s.
func TestLargestReport(t *testing.T) {
	r := loadReportFields("node-healthy.json")
	var snapshots []any
	for i := range 8192 {
		hash := strings.Repeat("A", 38) + string([]byte{
			'A' + byte(i/17576%26), 'A' + byte(i/676%26), 'A' + byte(i/26%26), 'A' + byte(i%26), 'A',
		})
		snapshots = append(snapshots, managertest.Fields{"keyIdHash": hash, "transitVersion": i + 1, "state": "removed"})
	}
	r["snapshots"] = snapshots
	o := managertest.CreateObject(t, managertest.NewObject("KMSNodeReport", "p."+managertest.UniqueName(t, "node"),
		managertest.Fields{"spec": managertest.Fields{"providerName": "p", "nodeName": managertest.UniqueName(t, "node")}}))
	o.Object["status"] = managertest.NormalizeJSON(managertest.Fields{"report": r, "retirementPlans": generateRetirementPlans(256)})
	if err := managertest.Env.Client.Status().Update(t.Context(), o, strict); err != nil {
		t.Fatal(err)
	}
	got, _, err := unstructured.NestedSlice(managertest.GetObject(t, o).Object, "status", "report", "snapshots")
	if err != nil || len(got) != 8192 {
		t.Errorf("got %d snapshots and error %v, want 8192 snapshots", len(got), err)
	}
}

func TestSamples(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(managertest.Env.Root, "config", "samples")
	var list struct{ Resources []string }
	doc, err := os.ReadFile(filepath.Join(dir, "kustomization.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(doc, &list); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	if len(list.Resources) != 3 || len(files) != len(list.Resources)+1 {
		t.Errorf("kustomization.yaml lists %d of %d samples", len(list.Resources), len(files)-1)
	}
	for _, file := range list.Resources {
		t.Run(file, func(t *testing.T) {
			o := loadSample(t, file)
			if o.GetNamespace() != "" {
				o.SetNamespace("default") // The config/openbao namespace may not exist.
			}
			if err := managertest.Env.Client.Create(t.Context(), o.DeepCopy(), client.DryRunAll, strict); err != nil {
				t.Error(err)
			}
		})
	}
}

func loadSample(t *testing.T, file string) *unstructured.Unstructured {
	t.Helper()
	doc, err := os.ReadFile(filepath.Join(managertest.Env.Root, "config", "samples", file))
	if err != nil {
		t.Fatal(err)
	}
	if doc, err = yaml.YAMLToJSONStrict(doc); err != nil {
		t.Fatal(err)
	}
	o := new(unstructured.Unstructured)
	if err := o.UnmarshalJSON(doc); err != nil {
		t.Fatal(err)
	}
	return o
}

func TestDefaults(t *testing.T) {
	t.Parallel()
	cases := []struct {
		name             string
		change           managertest.Fields
		maxAge, settling string
	}{
		{"omitted", nil, "3m", "5m"},
		{"specified", managertest.Fields{"reportMaxAge": "90s", "settleTime": "1h30m"}, "90s", "1h30m"},
		{"zero settle time", managertest.Fields{"settleTime": "0s"}, "3m", "0s"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			plan := managertest.GetObject(t, managertest.CreateObject(t, managertest.NewObject("KMSRotationPlan", managertest.UniqueName(t, "plan"), managertest.Fields{"spec": planSpec(c.change)})))
			// The default makes clients that check observedGeneration wait for the first
			// reconciliation.
			if got, want := plan.Object["status"], any(managertest.Fields{"observedGeneration": int64(-1)}); !reflect.DeepEqual(got, want) {
				t.Errorf("status %v, want %v", got, want)
			}
			got := plan.Object["spec"].(map[string]any)
			if got["reportMaxAge"] != c.maxAge || got["settleTime"] != c.settling {
				t.Errorf("reportMaxAge %v and settleTime %v, want %s and %s", got["reportMaxAge"], got["settleTime"], c.maxAge, c.settling)
			}
			// No other field is defaulted.
			delete(got, "reportMaxAge")
			delete(got, "settleTime")
			if want := managertest.NormalizeJSON(planSpec(nil)); !reflect.DeepEqual(got, want) {
				t.Errorf("spec %v, want %v", got, want)
			}
		})
	}
	t.Run("Go zero values", func(t *testing.T) {
		plan := &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: managertest.UniqueName(t, "plan")}}
		plan.Spec.ProviderName, plan.Spec.Nodes.Names = "p", []string{"cp-1"}
		managertest.CreateObject(t, plan)
		if plan.Status.ObservedGeneration != -1 {
			t.Errorf("status = %+v, want observedGeneration -1", plan.Status)
		}
		if plan.Spec.ReportMaxAge.Duration != 3*time.Minute || plan.Spec.SettleTime.Duration != 5*time.Minute {
			t.Errorf("reportMaxAge = %s and settleTime = %s, want 3m and 5m", plan.Spec.ReportMaxAge.Duration, plan.Spec.SettleTime.Duration)
		}
		doc, err := json.Marshal(&v1alpha1.KMSRotationPlan{})
		if err != nil {
			t.Fatal(err)
		}
		// Applying only the status must not take ownership of other fields.
		if string(doc) != "{}" {
			t.Errorf("empty plan is encoded as %s, want {}", doc)
		}
	})
}
