package managertest

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

// Fields is the content of an unstructured object.
type Fields = map[string]any

// NewObject returns a custom resource that contains only the given fields.
func NewObject(kind, name string, fields map[string]any) *unstructured.Unstructured {
	o := &unstructured.Unstructured{Object: NormalizeJSON(fields)}
	o.SetGroupVersionKind(v1alpha1.GroupVersion.WithKind(kind))
	o.SetName(name)
	return o
}

// NormalizeJSON converts values to the types that unstructured objects use.
func NormalizeJSON(fields map[string]any) map[string]any {
	doc, err := json.Marshal(fields)
	if err != nil {
		panic(err)
	}
	u := new(unstructured.Unstructured)
	// Unlike encoding/json, the unstructured decoder preserves integers.
	if err := u.UnmarshalJSON([]byte(`{"apiVersion":"v1","kind":"x","fields":` + string(doc) + `}`)); err != nil {
		panic(err)
	}
	return u.Object["fields"].(map[string]any)
}

// NewCluster returns a valid OpenBaoCluster with change applied to its spec. A nil value removes
// the field.
func NewCluster(namespace, name string, change Fields) *unstructured.Unstructured {
	spec := Fields{
		"version": "2.7.2", "storage": Fields{"size": "10Gi"},
		"seal": Fields{"static": Fields{"secretName": "bao-seal", "key": "2026"}}, "init": Fields{"adminCASecretName": "bao-admins"},
	}
	maps.Copy(spec, change)
	maps.DeleteFunc(spec, func(_ string, v any) bool { return v == nil })
	o := NewObject("OpenBaoCluster", name, Fields{"spec": spec})
	o.SetNamespace(namespace)
	return o
}

// EmptyReport returns the report object of a node, without a status.
func EmptyReport(node, provider string) *v1alpha1.KMSNodeReport {
	r := &v1alpha1.KMSNodeReport{Spec: v1alpha1.KMSNodeReportSpec{ProviderName: provider, NodeName: node}}
	r.Name = r.Spec.ReportName()
	return r
}

// LoadDocument decodes a file in api/report/testdata.
func LoadDocument[D report.Document](t testing.TB, file string) *D {
	t.Helper()
	doc, err := os.ReadFile(filepath.Join(Env.Root, "api", "report", "testdata", file))
	if err != nil {
		t.Fatal(err)
	}
	d, err := report.Decode[D](doc)
	if err != nil {
		t.Fatal(err)
	}
	return d
}
