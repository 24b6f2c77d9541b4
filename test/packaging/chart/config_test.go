package chart

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/diff"
)

// copiedManifests lists the files in config/ that the chart contains copies of.
var copiedManifests = []string{
	"crd/bases/kms.baokms.io_kmsnodereports.yaml", "crd/bases/kms.baokms.io_kmsrotationplans.yaml",
	"rbac/manager-role.yaml", "rbac/manager-binding.yaml", "rbac/manager-metrics-reader.yaml", "rbac/user-roles.yaml",
	"rbac/reporter-role.yaml", "rbac/reporter-binding.yaml", "admission/reporter-policy.yaml", "reporter/metrics.yaml",
	"remote-reporters/remote-reporters.yaml",
	"openbao/role.yaml", "openbao/binding.yaml", "openbao/user-roles.yaml", "openbao/controller-policy.yaml",
	"openbao/deployment.yaml", "openbao/service.yaml", "openbao/prometheus/service-monitor.yaml",
	"crd/openbao/kms.baokms.io_openbaoclusters.yaml", "openbao-base/namespace.yaml", "openbao-base/token-review.yaml",
	"openbao-base/author-policy.yaml", "openbao-base/deletion-policy.yaml",
}

// The tests in api/v1alpha1 verify that the contents of the copies are up to date.
func TestChartContainsExpectedManifests(t *testing.T) {
	var found []string
	err := filepath.WalkDir(filepath.Join(chartPath, "files"), func(path string, entry os.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			name, _ := filepath.Rel(filepath.Join(chartPath, "files"), path)
			found = append(found, filepath.ToSlash(name))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	want := slices.Sorted(slices.Values(copiedManifests))
	slices.Sort(found)
	if !slices.Equal(found, want) {
		t.Errorf("files/ contains %v, want %v", found, want)
	}
	crds, err := filepath.Glob(filepath.Join(root, "config", "crd", "bases", "kms.*.yaml"))
	if err != nil || len(crds) != 2 {
		t.Errorf("CRDs in config/crd = %v, %v; want the 2 that the chart installs", crds, err)
	}
}

// A release has the same CRDs, RBAC objects and admission policies as config/. Namespaced objects
// move to the release namespace, except for the Role for Events and the OpenBaoCluster controller.
func TestObjectsMatchKustomize(t *testing.T) {
	for _, namespace := range []string{systemNamespace, "keys"} {
		all := renderObjects(t, input{namespace: namespace, release: "r",
			values: "{remoteReporters: {enabled: true}, openbao: {enabled: true, serviceMonitor: {enabled: true, insecureSkipVerify: true}}}"})
		want := objects{}
		for _, file := range copiedManifests {
			for _, o := range loadManifest(t, file) {
				if o.GetKind() != "Deployment" { // covered by TestWorkloadsMatchKustomize
					o := withNamespace(o, namespace)
					want[objectKey(o)] = o
				}
			}
		}
		for key, o := range want {
			if all[key] == nil {
				t.Errorf("%s: the release lacks %s", namespace, key)
				continue
			}
			if got, want := stripHelmMetadata(all[key]), stripHelmMetadata(o); !equality.Semantic.DeepEqual(got, want) {
				t.Errorf("%s: %s differs from config/:\n%s", namespace, key, diff.Diff(want, got))
			}
		}
		for _, group := range []string{"rbac.authorization.k8s.io", "apiextensions.k8s.io", "admissionregistration.k8s.io"} {
			for key := range all.inGroup(group) {
				if want[key] == nil {
					t.Errorf("%s: the release has %s, which is not in config/", namespace, key)
				}
			}
		}
	}
}

// The default workloads must equal those in config/, so that the pod checks in package kustomize
// also apply to the chart.
func TestWorkloadsMatchKustomize(t *testing.T) {
	all := renderObjects(t, input{values: "openbao: {enabled: true}"})
	for _, file := range []string{"manager/deployment.yaml", "manager/disruption-budget.yaml",
		"reporter/daemonset.yaml", "openbao/deployment.yaml"} {
		for _, o := range loadManifest(t, file) {
			o = withNamespace(o, systemNamespace)
			if all[objectKey(o)] == nil {
				t.Errorf("the release lacks %s", objectKey(o))
				continue
			}
			got, want := decodeStrict(t, stripChartFields(all[objectKey(o)])), decodeStrict(t, stripChartFields(o))
			if !equality.Semantic.DeepEqual(got, want) {
				t.Errorf("%s differs from config/:\n%s", objectKey(o), diff.Diff(want, got))
			}
		}
	}
}

// stripChartFields returns a copy of o without release labels, image settings and arguments. The
// chart passes default arguments explicitly, whereas config/ omits them.
func stripChartFields(o *unstructured.Unstructured) *unstructured.Unstructured {
	var strip func(any)
	strip = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			for _, field := range []string{
				"app.kubernetes.io/instance", "app.kubernetes.io/version", "app.kubernetes.io/managed-by",
				"helm.sh/chart", "image", "imagePullPolicy", "args",
			} {
				delete(v, field)
			}
			for _, inner := range v {
				strip(inner)
			}
		case []any:
			for _, inner := range v {
				strip(inner)
			}
		}
	}
	o = o.DeepCopy()
	strip(o.Object)
	return o
}

// withNamespace returns a copy of o in which namespace replaces baokms-system.
func withNamespace(o *unstructured.Unstructured, namespace string) *unstructured.Unstructured {
	var walk func(any) any
	walk = func(v any) any {
		switch v := v.(type) {
		case map[string]any:
			for k := range v {
				v[k] = walk(v[k])
			}
			return v
		case []any:
			for i := range v {
				v[i] = walk(v[i])
			}
			return v
		case string:
			switch {
			case v == systemNamespace:
				return namespace
			case strings.Contains(v, "system:serviceaccount:"+systemNamespace+":"):
				return strings.Replace(v, systemNamespace, namespace, 1)
			}
		}
		return v
	}
	moved := o.DeepCopy()
	moved.Object = walk(moved.Object).(map[string]any)
	return moved
}

// stripHelmMetadata returns the content of o without labels and retention annotations.
func stripHelmMetadata(o *unstructured.Unstructured) map[string]any {
	o = o.DeepCopy()
	o.SetLabels(nil)
	annotations := o.GetAnnotations()
	delete(annotations, "helm.sh/resource-policy")
	delete(annotations, "argocd.argoproj.io/sync-options")
	if len(annotations) == 0 {
		annotations = nil
	}
	o.SetAnnotations(annotations)
	return o.Object
}

// CRDs are kept on uninstall by default and retain their controller-gen annotation.
func TestCRDAnnotations(t *testing.T) {
	for values, policy := range map[string]string{"": "keep", "crds: {keep: false}": ""} {
		crds := renderObjects(t, input{values: values}).inGroup("apiextensions.k8s.io")
		if len(crds) != 2 {
			t.Fatalf("rendered %d CRDs, want 2", len(crds))
		}
		for key, crd := range crds {
			if got := crd.GetAnnotations()["helm.sh/resource-policy"]; got != policy {
				t.Errorf("values %q: %s has resource policy %q, want %q", values, key, got, policy)
			}
			if !slices.Contains(slices.Collect(maps.Keys(crd.GetAnnotations())), "controller-gen.kubebuilder.io/version") {
				t.Errorf("%s is missing the controller-gen annotation", key)
			}
		}
	}
}

// The namespace contains user-created service accounts, which must survive an uninstall.
func TestRemoteReporterNamespaceIsKept(t *testing.T) {
	all := renderObjects(t, input{values: "{reporter: {enabled: false}, remoteReporters: {enabled: true}}"})
	if got := all["Namespace/baokms-reporters"].GetAnnotations()["helm.sh/resource-policy"]; got != "keep" {
		t.Errorf("resource policy = %q, want keep", got)
	}
}
