package chart

import (
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/test/framework/testenv"
	"helm.sh/helm/v4/pkg/chart/common"
	chartv2 "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
)

// The ServiceMonitor is skipped because its CRD is not installed. TestServiceMonitor covers it.
func TestAPIServerAcceptsRenderedObjects(t *testing.T) {
	c, validated := newHelmFixture(t), map[string]bool{}
	for _, n := range combinations {
		n.namespace = c.namespace
		for key, o := range renderObjects(t, n.input) {
			if o.GetKind() == "ServiceMonitor" {
				continue
			}
			if o.GetNamespace() == "baokms-reporters" || o.GetNamespace() == "baokms-openbao" {
				o.SetNamespace(c.namespace) // a dry run does not create these namespaces
			}
			text, err := o.MarshalJSON()
			if err != nil {
				t.Fatal(err)
			}
			if validated[string(text)] { // already validated for another combination
				continue
			}
			validated[string(text)] = true
			err = c.Client.Apply(t.Context(), client.ApplyConfigurationFromUnstructured(o), client.FieldOwner("test"), client.DryRunAll)
			if err != nil {
				t.Errorf("%s: %s: %v", n.name, key, err)
			}
		}
	}
}

// loadPreviousChart loads the previous release's chart. It removes printer columns from the plan
// CRD so that an upgrade always has to change that CRD.
func loadPreviousChart(t *testing.T) *chartv2.Chart {
	t.Helper()
	c, err := loader.LoadDir(filepath.Join(testenv.PreviousRelease(t), "charts", "baokms"))
	if err != nil {
		t.Fatal(err)
	}
	c.Metadata.Version, c.Metadata.AppVersion = "0.0.1", "v0.0.1"
	const file = "kms.baokms.io_kmsrotationplans.yaml"
	i := slices.IndexFunc(c.Files, func(f *common.File) bool { return filepath.Base(f.Name) == file })
	if i < 0 {
		t.Fatal("the chart has no " + file)
	}
	var crd apiextensionsv1.CustomResourceDefinition
	if err := yaml.UnmarshalStrict(c.Files[i].Data, &crd); err != nil {
		t.Fatal(err)
	}
	columns := &crd.Spec.Versions[0].AdditionalPrinterColumns
	*columns = (*columns)[:1]
	text, err := yaml.Marshal(crd)
	if err != nil {
		t.Fatal(err)
	}
	c.Files[i].Data = text
	return c
}

// getCRD reads a kms.baokms.io CRD from the API server.
func (c *helmFixture) getCRD(t *testing.T, plural string) *apiextensionsv1.CustomResourceDefinition {
	t.Helper()
	crd := &apiextensionsv1.CustomResourceDefinition{}
	if err := c.Client.Get(t.Context(), client.ObjectKey{Name: plural + ".kms.baokms.io"}, crd); err != nil {
		t.Fatal(err)
	}
	return crd
}

// An upgrade must update the CRDs, which Helm's crds directory would not do. An existing plan must
// survive an upgrade, crds.install=false, an uninstall and a reinstall.
func TestReleaseLifecycle(t *testing.T) {
	c := newHelmFixture(t)
	result, err := c.install(t, "baokms", loadPreviousChart(t), "")
	if err != nil {
		t.Fatal(err)
	}
	c.waitForCRDs(t)
	plan := c.createPlanFromNotes(t, result.Info.Notes)
	if got := c.getCRD(t, "kmsrotationplans").Spec.Versions[0].AdditionalPrinterColumns; len(got) != 1 {
		t.Fatalf("the previous CRD has printer columns %v, want exactly one", got)
	}

	c.upgrade(t, "baokms", loadChart(t), "manager: {replicas: 1}")
	want := map[string]apiextensionsv1.CustomResourceDefinition{}
	for _, file := range copiedManifests[:2] {
		var crd apiextensionsv1.CustomResourceDefinition
		if err := yaml.UnmarshalStrict([]byte(readFile(t, filepath.Join(chartPath, "files", file))), &crd); err != nil {
			t.Fatal(err)
		}
		want[crd.Spec.Names.Plural] = crd
	}
	for plural, crd := range want {
		got := c.getCRD(t, plural)
		if !reflect.DeepEqual(got.Spec.Versions[0].AdditionalPrinterColumns, crd.Spec.Versions[0].AdditionalPrinterColumns) ||
			!reflect.DeepEqual(got.Spec.Versions[0].Schema, crd.Spec.Versions[0].Schema) {
			t.Errorf("CRD %s differs from the chart after the upgrade", plural)
		}
		if got.Labels["helm.sh/chart"] != "baokms-"+loadChart(t).Metadata.Version {
			t.Errorf("CRD %s has labels %v, want the current chart version", plural, got.Labels)
		}
	}
	d := &appsv1.Deployment{}
	if err := c.Client.Get(t.Context(), client.ObjectKey{Namespace: c.namespace, Name: managerName}, d); err != nil ||
		*d.Spec.Replicas != 1 {
		t.Errorf("Deployment replicas = %v, %v; want 1", d.Spec.Replicas, err)
	}
	c.checkPlanUnchanged(t, plan)

	c.upgrade(t, "baokms", loadChart(t), "crds: {install: false}")
	c.checkPlanUnchanged(t, plan)

	// Helm rejects a second release because the first one owns the CRDs.
	if _, err := c.install(t, "another", loadChart(t), ""); err == nil || !strings.Contains(err.Error(), "another") {
		t.Errorf("installing a second release returned %v, want an ownership conflict", err)
	}

	c.upgrade(t, "baokms", loadChart(t), "")
	c.uninstall(t, "baokms")
	c.checkPlanUnchanged(t, plan)
	for _, o := range []client.Object{
		&appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: managerName}},
		&appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: reporterName}},
		&rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: managerName}},
		&rbacv1.Role{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: managerName}},
	} {
		c.checkNotFound(t, o)
	}

	if _, err := c.install(t, "baokms", loadChart(t), "crds: {keep: false}"); err != nil {
		t.Fatalf("reinstalling: %v", err)
	}
	c.checkPlanUnchanged(t, plan)
}

// checkPlanUnchanged verifies that the plan still exists with the same UID and spec.
func (c *helmFixture) checkPlanUnchanged(t *testing.T, plan *v1alpha1.KMSRotationPlan) {
	t.Helper()
	got := &v1alpha1.KMSRotationPlan{}
	if err := c.Client.Get(t.Context(), client.ObjectKeyFromObject(plan), got); err != nil {
		t.Fatal(err)
	}
	if got.UID != plan.UID || !reflect.DeepEqual(got.Spec, plan.Spec) {
		t.Errorf("plan = %s %+v, want %s %+v", got.UID, got.Spec, plan.UID, plan.Spec)
	}
}

func TestUninstallDeletesCRDsUnlessKept(t *testing.T) {
	c := newHelmFixture(t)
	if _, err := c.install(t, "baokms", loadChart(t), "crds: {keep: false}"); err != nil {
		t.Fatal(err)
	}
	c.waitForCRDs(t)
	c.uninstall(t, "baokms")
	c.waitForCRDDeletion(t)
}
