package manager

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/test/framework/managertest"
	"github.com/baokms/baokms/test/framework/testenv"
)

const digest = "sha256:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"

// strict rejects unknown fields, as kubectl does.
const strict = client.FieldValidation("Strict")

// planSpec returns a valid plan spec with change applied. A nil value removes the field.
func planSpec(change map[string]any) map[string]any {
	fields := map[string]any{"providerName": "openbao-kms-workload-a", "nodes": map[string]any{"names": []string{"cp-1", "cp-2"}}}
	maps.Copy(fields, change)
	maps.DeleteFunc(fields, func(_ string, v any) bool { return v == nil })
	return fields
}

func withNodes(f managertest.Fields) managertest.Fields { return managertest.Fields{"nodes": f} }

// withRetirement returns a retirement that satisfies the schema, with change applied.
func withRetirement(change managertest.Fields) managertest.Fields {
	r := managertest.Fields{"beforeVersion": 2, "plannedAt": "2026-11-30T06:15:00Z", "backups": "CHG-1", "digest": digest,
		"nodes": []managertest.Fields{{"name": "cp-1", "fingerprint": "cfg1.a", "activeKeyIDHash": "k", "inMemory": true}}}
	maps.Copy(r, change)
	return managertest.Fields{"retirement": r}
}

// withScan returns a retirement that contains one scan with change applied.
func withScan(change managertest.Fields) managertest.Fields {
	s := managertest.Fields{"sha256": digest[7:], "revision": 1}
	maps.Copy(s, change)
	return withRetirement(managertest.Fields{"scans": []managertest.Fields{s}})
}

// withScanNeed is like withScan, but applies change to the scan's only entry in needs.
func withScanNeed(change managertest.Fields) managertest.Fields {
	n := managertest.Fields{"providerName": "kms", "keyIDHash": "k", "transitVersion": 1, "resource": "secrets", "live": 0, "retained": 0}
	maps.Copy(n, change)
	return withScan(managertest.Fields{"needs": []managertest.Fields{n}})
}

func withSelector(operator string, values ...string) managertest.Fields {
	e := managertest.Fields{"key": "pool", "operator": operator}
	if values != nil {
		e["values"] = values
	}
	return withNodes(managertest.Fields{"selector": managertest.Fields{"matchExpressions": []any{e}}})
}

// generateNodeNames returns n distinct node names.
func generateNodeNames(n int) []string {
	var all []string
	for i := range n {
		all = append(all, fmt.Sprintf("cp-%d", i))
	}
	return all
}

// loadReportFields reads a document from api/report/testdata.
func loadReportFields(file string) managertest.Fields {
	doc, err := os.ReadFile(filepath.Join("..", "..", "..", "api", "report", "testdata", file))
	if err != nil {
		panic(err)
	}
	var f managertest.Fields
	if err := json.Unmarshal(doc, &f); err != nil {
		panic(err)
	}
	return f
}

// assertRejected checks that err is a validation error that mentions field and detail.
func assertRejected(t *testing.T, err error, field, detail string) {
	t.Helper()
	switch {
	case err == nil:
		t.Error("request succeeded, want a validation error")
	case !apierrors.IsInvalid(err) && !apierrors.IsBadRequest(err):
		t.Errorf("got %v, want a validation error", err)
	case !strings.Contains(err.Error(), field) || !strings.Contains(err.Error(), detail):
		t.Errorf("got error %q, want field %s and detail %q", err, field, detail)
	case strings.Contains(err.Error(), "rule evaluation error"):
		t.Errorf("CEL rule failed to evaluate: %v", err)
	}
}

func TestPlanProviderNameIsImmutable(t *testing.T) {
	t.Parallel()
	plan := managertest.CreateObject(t, managertest.NewObject("KMSRotationPlan", managertest.UniqueName(t, "plan"), managertest.Fields{"spec": planSpec(nil)}))
	set := func(value any, path ...string) error {
		t.Helper()
		changed := plan.DeepCopy()
		if err := unstructured.SetNestedField(changed.Object, value, append([]string{"spec"}, path...)...); err != nil {
			t.Fatal(err)
		}
		err := managertest.Env.Client.Update(t.Context(), changed, strict)
		if err == nil {
			plan = changed
		}
		return err
	}
	assertRejected(t, set("another", "providerName"), "spec.providerName", ruleMessage(t, planCRD, "spec.providerName", true))
	// The other fields are mutable.
	for _, err := range []error{
		set([]any{"cp-1", "cp-2", "cp-3"}, "nodes", "names"),
		set("4m", "reportMaxAge"),
		set(managertest.NormalizeJSON(withRetirement(nil))["retirement"], "retirement"),
		set("10m", "settleTime"),
	} {
		if err != nil {
			t.Error(err)
		}
	}
	if got := plan.GetGeneration(); got != 5 {
		t.Errorf("generation %d after four changes, want 5", got)
	}
}

// Every CRD has the baokms category and a short name. Only OpenBaoCluster is namespaced.
func TestCRDDiscovery(t *testing.T) {
	t.Parallel()
	list, err := testenv.Client(t, managertest.Env.API).Discovery().ServerResourcesForGroupVersion(v1alpha1.GroupVersion.String())
	if err != nil {
		t.Fatal(err)
	}
	short := map[string]string{"kmsrotationplans": "krp", "kmsnodereports": "knr", "openbaoclusters": "bao"}
	for _, r := range list.APIResources {
		if strings.Contains(r.Name, "/") {
			continue
		}
		if r.Namespaced != (r.Name == "openbaoclusters") || fmt.Sprint(r.Categories) != "[baokms]" ||
			fmt.Sprint(r.ShortNames) != "["+short[r.Name]+"]" {
			t.Errorf("%s: namespaced %t, categories %v, short names %v", r.Name, r.Namespaced, r.Categories, r.ShortNames)
		}
		delete(short, r.Name)
	}
	if len(short) != 0 {
		t.Errorf("the server does not serve %v", short)
	}
	if (v1alpha1.GroupVersion != schema.GroupVersion{Group: "kms.baokms.io", Version: "v1alpha1"}) {
		t.Errorf("GroupVersion = %s, want kms.baokms.io/v1alpha1", v1alpha1.GroupVersion)
	}
}
