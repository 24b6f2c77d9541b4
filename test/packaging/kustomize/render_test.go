package kustomize

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const (
	manager  = "Deployment baokms-system/bao-kms-manager"
	reporter = "DaemonSet baokms-system/bao-kms-node-reporter"
	openbao  = "Deployment baokms-openbao/bao-kms-openbao"
)

// managerObjects lists the objects that config/default and config/manager-only have in common.
var managerObjects = []string{
	"ClusterRole bao-kms-manager", "ClusterRole bao-kms-manager-metrics-reader", "ClusterRole bao-kms-node-reporter",
	"ClusterRole bao-kms-viewer", "ClusterRole bao-kms-editor", "ClusterRole bao-kms-approver",
	"ValidatingAdmissionPolicy bao-kms-approval", "ValidatingAdmissionPolicyBinding bao-kms-approval",
	"ClusterRoleBinding bao-kms-manager",
	"CustomResourceDefinition kmsnodereports.kms.baokms.io", "CustomResourceDefinition kmsrotationplans.kms.baokms.io",
	manager, "Namespace baokms-system", "PodDisruptionBudget baokms-system/bao-kms-manager",
	"Role baokms-system/bao-kms-manager", "Role default/bao-kms-manager",
	"RoleBinding baokms-system/bao-kms-manager", "RoleBinding default/bao-kms-manager",
	"Service baokms-system/bao-kms-manager-metrics", "ServiceAccount baokms-system/bao-kms-manager",
}

func TestRenderedObjects(t *testing.T) {
	cases := []struct {
		dir  string
		want []string
	}{
		{"default", append([]string{
			"ClusterRoleBinding bao-kms-node-reporter", reporter, "ClusterRole bao-kms-node-reporter-metrics",
			"ClusterRoleBinding bao-kms-node-reporter-metrics", "ServiceAccount baokms-system/bao-kms-node-reporter",
			"ValidatingAdmissionPolicy bao-kms-node-reporter", "ValidatingAdmissionPolicyBinding bao-kms-node-reporter",
		}, managerObjects...)},
		{"manager-only", append([]string{
			"ClusterRoleBinding bao-kms-remote-reporters", "Role baokms-reporters/bao-kms-remote-reporters",
			"RoleBinding baokms-reporters/bao-kms-remote-reporters", "Namespace baokms-reporters",
			"ValidatingAdmissionPolicy bao-kms-remote-reporters", "ValidatingAdmissionPolicyBinding bao-kms-remote-reporters",
		}, managerObjects...)},
		{"reporter", []string{reporter, "ClusterRole bao-kms-node-reporter-metrics", "ClusterRoleBinding bao-kms-node-reporter-metrics"}},
		{"crd", []string{"CustomResourceDefinition kmsnodereports.kms.baokms.io", "CustomResourceDefinition kmsrotationplans.kms.baokms.io"}},
		{"prometheus", []string{"ServiceMonitor baokms-system/bao-kms-manager"}},
		{"openbao-base", []string{
			"CustomResourceDefinition openbaoclusters.kms.baokms.io", "Namespace baokms-openbao",
			"ClusterRole bao-kms-openbao-token-review", "ClusterRoleBinding bao-kms-openbao-token-review",
			"ValidatingAdmissionPolicy bao-kms-openbao-author", "ValidatingAdmissionPolicyBinding bao-kms-openbao-author",
			"ValidatingAdmissionPolicy bao-kms-openbao-deletion", "ValidatingAdmissionPolicyBinding bao-kms-openbao-deletion",
			"ValidatingAdmissionPolicy bao-kms-openbao-base-deletion", "ValidatingAdmissionPolicyBinding bao-kms-openbao-base-deletion",
		}},
		{"openbao", []string{
			openbao, "Service baokms-openbao/bao-kms-openbao-metrics",
			"ServiceAccount baokms-openbao/bao-kms-openbao",
			"Role baokms-openbao/bao-kms-openbao", "RoleBinding baokms-openbao/bao-kms-openbao",
			"ClusterRole bao-kms-openbao", "ClusterRoleBinding bao-kms-openbao",
			"ClusterRole bao-kms-openbao-viewer", "ClusterRole bao-kms-openbao-admin",
			"ValidatingAdmissionPolicy bao-kms-openbao-volumes", "ValidatingAdmissionPolicyBinding bao-kms-openbao-volumes",
			"ValidatingAdmissionPolicy bao-kms-openbao-controller", "ValidatingAdmissionPolicyBinding bao-kms-openbao-controller",
		}},
	}
	for _, c := range cases {
		t.Run(c.dir, func(t *testing.T) {
			slices.Sort(c.want)
			if got := sortedKeys(renderConfig(t, c.dir)); !slices.Equal(got, c.want) {
				t.Errorf("rendered %q, want %q", got, c.want)
			}
		})
	}
}

// checkSelector verifies that selector matches the first label set but not the second.
func checkSelector(t *testing.T, description string, selector *metav1.LabelSelector, matching, other map[string]string) {
	t.Helper()
	s, err := metav1.LabelSelectorAsSelector(selector)
	if err != nil {
		t.Fatalf("%s: %v", description, err)
	}
	if s.Empty() || !s.Matches(labels.Set(matching)) || s.Matches(labels.Set(other)) {
		t.Errorf("%s has selector %s, want it to match only %v", description, s, matching)
	}
}

func TestSelectorsMatchOnlyTheirComponent(t *testing.T) {
	all := renderConfig(t, "default")
	m, r := getObject[appsv1.Deployment](t, all, manager), getObject[appsv1.DaemonSet](t, all, reporter)
	managers, reporters := m.Spec.Template.Labels, r.Spec.Template.Labels
	checkSelector(t, "the Deployment", m.Spec.Selector, managers, reporters)
	checkSelector(t, "the DaemonSet", r.Spec.Selector, reporters, managers)
	checkSelector(t, "the PodDisruptionBudget", getObject[policyv1.PodDisruptionBudget](t, all,
		"PodDisruptionBudget baokms-system/bao-kms-manager").Spec.Selector, managers, reporters)
	for _, spread := range m.Spec.Template.Spec.TopologySpreadConstraints {
		checkSelector(t, "the spread constraint for "+spread.TopologyKey, spread.LabelSelector, managers, reporters)
	}
}

func TestServiceMonitorsTargetMetricsServices(t *testing.T) {
	otherLabels := map[string]string{"app.kubernetes.io/part-of": "baokms"}
	for _, c := range []struct{ dir, monitors, pods, name string }{
		{"default", "prometheus", manager, "baokms-system/bao-kms-manager"},
		{"openbao", "openbao/prometheus", openbao, "baokms-openbao/bao-kms-openbao"},
	} {
		all, monitors := renderConfig(t, c.dir), renderConfig(t, c.monitors)
		pod, service := getObject[appsv1.Deployment](t, all, c.pods).Spec.Template,
			getObject[corev1.Service](t, all, "Service "+c.name+"-metrics")
		checkSelector(t, service.Name, &metav1.LabelSelector{MatchLabels: service.Spec.Selector}, pod.Labels, otherLabels)
		if port := service.Spec.Ports[0]; portNamed(t, &pod.Spec, port.TargetPort.StrVal) != port.Port {
			t.Errorf("Service port %s does not match a container port", port.Name)
		}
		monitor := getObject[monitoringv1.ServiceMonitor](t, monitors, "ServiceMonitor "+c.name)
		checkSelector(t, "the ServiceMonitor", &monitor.Spec.Selector, service.Labels, otherLabels)
		e := monitor.Spec.Endpoints
		if len(e) != 1 || e[0].Port != service.Spec.Ports[0].Name || e[0].Scheme == nil ||
			e[0].Scheme.String() != "https" || e[0].Path != "/metrics" ||
			monitor.Namespace != service.Namespace || monitor.Spec.NamespaceSelector.Any {
			t.Errorf("the ServiceMonitor does not scrape the Service over HTTPS: %+v", e)
		}
		// bearerTokenFile is deprecated, but its replacement requires a user-provided Secret.
		raw := monitors[0].Object["spec"].(map[string]any)["endpoints"].([]any)[0].(map[string]any)
		if token := raw["bearerTokenFile"]; token != "/var/run/secrets/kubernetes.io/serviceaccount/token" {
			t.Errorf("bearerTokenFile = %v, want the service account token", token)
		}
	}
}

// portNamed returns the number of the named container port, or 0 if it does not exist.
func portNamed(t *testing.T, pod *corev1.PodSpec, name string) int32 {
	t.Helper()
	for _, p := range pod.Containers[0].Ports {
		if p.Name == name {
			return p.ContainerPort
		}
	}
	return 0
}

// Every role, service account and namespace that an object references must be rendered too.
func TestReferencesResolve(t *testing.T) {
	for _, dir := range []string{"default", "manager-only"} {
		t.Run(dir, func(t *testing.T) { checkBindings(t, renderConfig(t, dir)) })
	}
}

func checkBindings(t *testing.T, all []object) {
	t.Helper()
	existing := sortedKeys(all)
	checkExists := func(owner, description string) {
		t.Helper()
		if !slices.Contains(existing, description) {
			t.Errorf("%s references missing %s", owner, description)
		}
	}
	namespaces := map[string]bool{"default": true}
	for _, n := range decodeAll[corev1.Namespace](t, all, "Namespace") {
		namespaces[n.Name] = true
	}
	checkSubjects := func(owner string, all []rbacv1.Subject) {
		t.Helper()
		for _, s := range all {
			if s.Kind == rbacv1.ServiceAccountKind {
				checkExists(owner, "ServiceAccount "+s.Namespace+"/"+s.Name)
			} else if group, ok := strings.CutPrefix(s.Name, "system:serviceaccounts:"); !ok || !namespaces[group] {
				t.Errorf("%s binds %s %s, which is not the service account group of a rendered namespace", owner, s.Kind, s.Name)
			}
		}
	}
	for _, b := range decodeAll[rbacv1.RoleBinding](t, all, "RoleBinding") {
		checkExists("RoleBinding "+b.Name, b.RoleRef.Kind+" "+b.Namespace+"/"+b.RoleRef.Name)
		checkSubjects("RoleBinding "+b.Name, b.Subjects)
	}
	for _, b := range decodeAll[rbacv1.ClusterRoleBinding](t, all, "ClusterRoleBinding") {
		checkExists("ClusterRoleBinding "+b.Name, b.RoleRef.Kind+" "+b.RoleRef.Name)
		checkSubjects("ClusterRoleBinding "+b.Name, b.Subjects)
	}
	for _, o := range all {
		if n := o.GetNamespace(); n != "" && !namespaces[n] {
			t.Errorf("%s is in a namespace that is not rendered", objectKey(o))
		}
		if pod := podTemplate(t, o); pod != nil {
			checkExists(objectKey(o), "ServiceAccount "+o.GetNamespace()+"/"+pod.Spec.ServiceAccountName)
		}
	}
}

// podTemplate returns a workload's pod template, or nil for other objects.
func podTemplate(t *testing.T, o object) *corev1.PodTemplateSpec {
	t.Helper()
	switch o.GetKind() {
	case "Deployment":
		return &decode[appsv1.Deployment](t, o).Spec.Template
	case "DaemonSet":
		return &decode[appsv1.DaemonSet](t, o).Spec.Template
	}
	return nil
}

// The overlay moves every object except the Role for Events and keeps references valid.
func TestNamespaceOverlay(t *testing.T) {
	const namespaceFile = `
apiVersion: v1
kind: ConfigMap
metadata:
  name: baokms-namespace
  annotations: {config.kubernetes.io/local-config: "true"}
data:
  namespace: kms-watch
`
	for _, dir := range []string{"default", "manager-only"} {
		t.Run(dir, func(t *testing.T) {
			moved := renderDir(t, writeOverlay(t, map[string]string{
				"namespace.yaml": namespaceFile,
				"kustomization.yaml": "resources: [CONFIG/" + dir + ", CONFIG/prometheus, namespace.yaml]\n" +
					"components: [CONFIG/namespace]\n",
			}))
			var want []string
			for _, n := range append(sortedKeys(renderConfig(t, dir)), sortedKeys(renderConfig(t, "prometheus"))...) {
				want = append(want, strings.ReplaceAll(n, "baokms-system", "kms-watch"))
			}
			slices.Sort(want)
			if got := sortedKeys(moved); !slices.Equal(got, want) {
				t.Errorf("rendered %q, want %q", got, want)
			}
			checkBindings(t, moved)
			for _, o := range moved {
				text, err := o.MarshalJSON()
				if err != nil {
					t.Fatal(err)
				}
				if strings.Contains(string(text), "baokms-system") {
					t.Errorf("%s still references baokms-system", objectKey(o))
				}
			}
		})
	}
}

// config/namespace exists because kustomize's namespace field also moves the Role for Events.
func TestNamespaceFieldMovesEventsRole(t *testing.T) {
	dir := writeOverlay(t, map[string]string{"kustomization.yaml": "resources: [CONFIG/rbac]\nnamespace: kms-watch\n"})
	defer func() {
		if t.Failed() {
			t.Log("config/namespace and the warnings in config/*/kustomization.yaml may no longer be needed")
		}
	}()
	resources, err := tryRender(dir)
	if err == nil && slices.Contains(resources, "Role default/bao-kms-manager") {
		t.Errorf("kustomize unexpectedly kept the Role in the default namespace: %q", resources)
	}
}

// A single images entry must apply to both workloads.
func TestImageOverlay(t *testing.T) {
	const digest = "sha256:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
	all := renderDir(t, writeOverlay(t, map[string]string{"kustomization.yaml": "resources: [CONFIG/default]\n" +
		"images: [{name: bao-kms-manager, newName: registry.example.net/bao-kms-manager, digest: \"" + digest + "\"}]\n"}))
	for _, o := range all {
		if pod := podTemplate(t, o); pod != nil && pod.Spec.Containers[0].Image != "registry.example.net/bao-kms-manager@"+digest {
			t.Errorf("%s has unexpected image %s", objectKey(o), pod.Spec.Containers[0].Image)
		}
	}
}

// Namespaces enforce restricted unless reporter pods run in them, and always warn and audit at that
// level.
func TestNamespacePodSecurityLabels(t *testing.T) {
	const label = "pod-security.kubernetes.io/"
	cases := []struct{ dir, namespace, enforce string }{
		{"default", "baokms-system", "privileged"},
		{"manager-only", "baokms-system", "restricted"},
		{"manager-only", "baokms-reporters", "restricted"},
	}
	for _, c := range cases {
		n := getObject[corev1.Namespace](t, renderConfig(t, c.dir), "Namespace "+c.namespace)
		want := map[string]string{label + "enforce": c.enforce, label + "audit": "restricted", label + "warn": "restricted"}
		if !reflect.DeepEqual(n.Labels, want) {
			t.Errorf("%s: %s has the labels %v, want %v", c.dir, c.namespace, n.Labels, want)
		}
	}
}
