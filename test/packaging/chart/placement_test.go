package chart

import (
	"reflect"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// Pod values are applied, but cannot override the selector labels.
func TestPodValues(t *testing.T) {
	all := renderObjects(t, input{values: allOptions})
	d := getObject[*appsv1.Deployment](t, all, "Deployment/"+systemNamespace+"/"+managerName)
	m, r := managerPod(t, all, systemNamespace), reporterPod(t, all, systemNamespace)
	if *d.Spec.Replicas != 3 || m.Labels["team"] != "keys" || m.Labels["app.kubernetes.io/name"] != managerName ||
		m.Annotations["example.net/note"] != "5" {
		t.Errorf("unexpected manager replicas %d, labels %v or annotations %v", *d.Spec.Replicas, m.Labels, m.Annotations)
	}
	if r.Labels["team"] != "nodes" || r.Annotations["example.net/note"] != "r" ||
		r.Spec.NodeSelector["keys"] != "true" || r.Spec.Affinity != nil {
		t.Errorf("unexpected reporter labels %v, annotations %v, node selector %v or affinity %+v",
			r.Labels, r.Annotations, r.Spec.NodeSelector, r.Spec.Affinity)
	}
	if m.Spec.PriorityClassName != "important" || r.Spec.PriorityClassName != "system-node-critical" {
		t.Errorf("unexpected priority classes: manager %q, reporter %q", m.Spec.PriorityClassName, r.Spec.PriorityClassName)
	}
	for _, pod := range []corev1.PodSpec{m.Spec, r.Spec} {
		if len(pod.ImagePullSecrets) != 1 || pod.ImagePullSecrets[0].Name != "registry" ||
			pod.Containers[0].ImagePullPolicy != corev1.PullAlways {
			t.Errorf("unexpected image pull secrets %v or pull policy %s", pod.ImagePullSecrets, pod.Containers[0].ImagePullPolicy)
		}
	}
	if got := m.Spec.TopologySpreadConstraints; len(got) != 1 || got[0].TopologyKey != "rack" {
		t.Errorf("unexpected topology spread constraints: %+v", got)
	}
	if got := m.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution; len(got) != 1 {
		t.Errorf("unexpected affinity: %+v", got)
	}
	if got := m.Spec.Containers[0].Resources; !got.Requests.Cpu().Equal(resource.MustParse("1")) ||
		!got.Limits.Memory().Equal(resource.MustParse("1Gi")) {
		t.Errorf("unexpected resources: %+v", got)
	}
	if got := r.Spec.Containers[0].SecurityContext.SELinuxOptions; !reflect.DeepEqual(got, &corev1.SELinuxOptions{Type: "container_t"}) {
		t.Errorf("unexpected SELinux options: %+v", got)
	}
	update := getObject[*appsv1.DaemonSet](t, all, "DaemonSet/"+systemNamespace+"/"+reporterName).Spec.UpdateStrategy.RollingUpdate
	if update.MaxUnavailable.StrVal != "25%" {
		t.Errorf("unexpected rolling update settings: %+v", update)
	}
	budget := getObject[*policyv1.PodDisruptionBudget](t, all, "PodDisruptionBudget/"+systemNamespace+"/"+managerName)
	if budget.Spec.MaxUnavailable.IntVal != 2 {
		t.Errorf("unexpected PodDisruptionBudget: %+v", budget.Spec)
	}
}

func TestCommonValues(t *testing.T) {
	all := renderObjects(t, input{values: allOptions})
	for key, o := range all {
		if l := o.GetLabels(); l["cost"] != "7" || l["app.kubernetes.io/part-of"] != "baokms" {
			t.Errorf("%s has unexpected labels %v", key, l)
		}
	}
	m, r := managerPod(t, all, systemNamespace), reporterPod(t, all, systemNamespace)
	if e := m.Spec.Containers[0].Env; len(e) != 1 || e[0].Name != "HTTPS_PROXY" || m.Labels["cost"] != "7" {
		t.Errorf("unexpected manager environment %+v or labels %v", e, m.Labels)
	}
	if e := r.Spec.Containers[0].Env; len(e) != 3 || e[2].Name != "NO_PROXY" {
		t.Errorf("unexpected reporter environment: %+v", e)
	}
	if a := all["ServiceAccount/"+systemNamespace+"/"+managerName].GetAnnotations(); a["example.net/role"] != "keys" {
		t.Errorf("unexpected manager service account annotations: %v", a)
	}
	// fullnameOverride applies to object names and to references to them.
	for key, o := range renderObjects(t, input{values: "{fullnameOverride: keys, openbao: {enabled: true}}"}) {
		doc, err := o.MarshalJSON()
		if err != nil {
			t.Fatal(err)
		}
		if o.GetKind() != "CustomResourceDefinition" && o.GetKind() != "Namespace" && (!strings.HasPrefix(o.GetName(), "keys-") ||
			strings.Contains(string(doc), ":bao-kms-")) {
			t.Errorf("%s does not use the name prefix: %s", key, doc)
		}
	}
}

func TestSelectorsMatchOnlyTheirComponent(t *testing.T) {
	all := renderObjects(t, input{values: allOptions})
	pods := map[string]map[string]string{managerName: managerPod(t, all, systemNamespace).Labels,
		reporterName: reporterPod(t, all, systemNamespace).Labels}
	checkSelector := func(description string, matchLabels map[string]string, want string) {
		t.Helper()
		s, err := metav1.LabelSelectorAsSelector(&metav1.LabelSelector{MatchLabels: matchLabels})
		if err != nil {
			t.Fatal(err)
		}
		for name, l := range pods {
			if got := s.Matches(labels.Set(l)); got != (name == want) || len(matchLabels) == 0 {
				t.Errorf("%s: unexpected selector result for %s pods: %t", description, name, got)
			}
		}
	}
	for key, o := range all {
		want := managerName
		if strings.HasSuffix(key, "/"+reporterName) {
			want = reporterName
		}
		spec, _ := o.Object["spec"].(map[string]any)
		for _, field := range []string{"selector", "podSelector"} {
			selector, ok := spec[field].(map[string]any)
			if !ok {
				continue
			}
			if inner, ok := selector["matchLabels"].(map[string]any); ok {
				selector = inner
			}
			matchLabels := map[string]string{}
			for k, v := range selector {
				matchLabels[k] = v.(string)
			}
			if o.GetKind() == "ServiceMonitor" {
				// A ServiceMonitor selects the Service instead of pods.
				service := all["Service/"+systemNamespace+"/bao-kms-manager-metrics"].GetLabels()
				if service["app.kubernetes.io/name"] != matchLabels["app.kubernetes.io/name"] {
					t.Errorf("%s selects %v, the service has %v", key, matchLabels, service)
				}
			}
			checkSelector(key, matchLabels, want)
		}
	}
}
