package render

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func newCluster(version string) *v1alpha1.OpenBaoCluster {
	return &v1alpha1.OpenBaoCluster{
		ObjectMeta: metav1.ObjectMeta{Name: "bao", Namespace: "keys", UID: "u"},
		Spec: v1alpha1.OpenBaoClusterSpec{
			Version: version, Replicas: 3, ReadReplicas: v1alpha1.ReadReplicas{Replicas: 2},
			Storage: v1alpha1.Storage{Size: resource.MustParse("10Gi")},
			Seal:    v1alpha1.Seal{Static: &v1alpha1.StaticSeal{SecretName: "bao-seal", Key: "2027", PreviousKey: "2026"}},
		},
		Status: v1alpha1.OpenBaoClusterStatus{Initialized: true},
	}
}

func marshalYAML(t *testing.T, objects []Object) string {
	t.Helper()
	var b strings.Builder
	for _, o := range objects {
		doc, err := yaml.Marshal(o)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "---\n%s", doc)
	}
	return b.String()
}

// The golden files cover behaviors 7, 15 and 16 in docs/design/openbao-cluster.md.
func TestObjects(t *testing.T) {
	initializing := newCluster("2.7.2")
	initializing.Status.Initialized = false
	initializing.Spec.Metrics = true
	requests := []Request{{
		Name: "login",
		Path: "sys/auth/jwt",
		Data: map[string]any{"type": "jwt", "config": map[string]any{"max_lease_ttl": "1h"}, "list": []any{"a\n\"${b}\"", 1.5, true}},
	}}
	goldentest.Check(t, "testdata/initializing.yaml", marshalYAML(t, Objects(initializing, DesiredState{
		Voters:       1,
		Initializing: true,
		InitConfig:   mustInitStanza(t, requests),
		AuthRequests: requests,
		ManagerImage: "bao-kms-manager:1",
	})))
	goldentest.Check(t, "testdata/initialized-2.6.yaml",
		marshalYAML(t, Objects(newCluster("2.6.2"), DesiredState{Voters: 3, InitConfig: EmptyInitConfig, ManagerImage: "bao-kms-manager:1"})))
}

// Initialization, scaling and a node's role do not affect the hash and therefore cause no restarts
// (behavior 7 in docs/design/openbao-cluster.md).
func TestRevisionChangesOnlyWithServerSettings(t *testing.T) {
	hash := func(c *v1alpha1.OpenBaoCluster, desired DesiredState, i int) string {
		sets := statefulSets(Objects(c, desired))
		return sets[i].Spec.Template.Annotations[AnnotationRevision]
	}
	initializing := newCluster("2.7.2")
	initializing.Status.Initialized = false
	initialHash := hash(initializing, DesiredState{Voters: 1, Initializing: true, InitConfig: mustInitStanza(t, nil)}, 0)
	scaledUp := newCluster("2.7.2")
	scaledUp.Spec.Replicas = 5
	for name, got := range map[string]string{
		"initialized":    hash(newCluster("2.7.2"), DesiredState{Voters: 3, InitConfig: EmptyInitConfig}, 0),
		"a read replica": hash(newCluster("2.7.2"), DesiredState{Voters: 3, InitConfig: EmptyInitConfig}, 1),
		"more voters":    hash(scaledUp, DesiredState{Voters: 4, InitConfig: EmptyInitConfig}, 0),
	} {
		if got != initialHash {
			t.Errorf("%s: the revision changed", name)
		}
	}
	metrics := newCluster("2.7.2")
	metrics.Spec.Metrics = true
	if hash(metrics, DesiredState{Voters: 3, InitConfig: EmptyInitConfig}, 0) == initialHash {
		t.Error("enabling metrics did not change the revision")
	}
}

// Selectors are independent of the spec and match the intended pods (behavior 8 in
// docs/design/openbao-cluster.md).
func TestSelectorsNeverChange(t *testing.T) {
	one, other := newCluster("2.7.2"), newCluster("2.6.0")
	other.Spec.Replicas, other.Spec.Metrics, other.Spec.Seal = 1, true, v1alpha1.Seal{HCL: "x"}
	other.Spec.Service.Annotations = map[string]string{"a": "b"}
	got, changed := Objects(one, DesiredState{Voters: 1}), Objects(other, DesiredState{Voters: 3})
	voters, readers := statefulSets(got)[0].Spec.Template.Labels, statefulSets(got)[1].Spec.Template.Labels
	for i, o := range got {
		selector := selectorOf(o)
		if !reflect.DeepEqual(selector, selectorOf(changed[i])) {
			t.Errorf("%T %s: selector changed from %v to %v", o, o.GetName(), selector, selectorOf(changed[i]))
		}
		if selector == nil {
			continue
		}
		want := map[string][2]bool{"bao-internal": {true, true}, "bao": {true, true}, "bao-read": {false, true}}[o.GetName()]
		if _, service := o.(*corev1.Service); !service && o.GetName() == "bao" {
			want = [2]bool{true, false}
		}
		if got := [2]bool{matchesLabels(selector, voters), matchesLabels(selector, readers)}; got != want {
			t.Errorf("%T %s: matches [voters, read replicas] = %v, want %v", o, o.GetName(), got, want)
		}
	}
}

// A cloud identity belongs to a ServiceAccount. A shared one would let a snapshot pod use the seal, and a
// server delete backups.
func TestServersAndJobsHaveSeparateIdentities(t *testing.T) {
	identity := func(role string) v1alpha1.ServiceAccount {
		return v1alpha1.ServiceAccount{Annotations: map[string]string{"role": role}}
	}
	c := newCluster("2.7.2")
	c.Spec.ServiceAccount = identity("seal")
	c.Spec.Snapshots = &v1alpha1.Snapshots{ServiceAccount: identity("store")}
	c.Spec.RestoreDrills = &v1alpha1.RestoreDrills{ServiceAccount: identity("drill")}
	objects, roles := Objects(c, DesiredState{Voters: 3}), map[string]string{}
	for _, o := range objects {
		if _, ok := o.(*corev1.ServiceAccount); ok {
			roles[o.GetName()] = o.GetAnnotations()["role"]
		}
	}
	for want, templates := range map[string][]corev1.PodTemplateSpec{
		"seal": {statefulSets(objects)[0].Spec.Template, statefulSets(objects)[1].Spec.Template},
		"store": {
			SnapshotCronJob(c, "x", "x").Spec.JobTemplate.Spec.Template, SnapshotJob(c, "now", "x", "x").Spec.Template,
			VerifyBackupJob(c, "x", "x").Spec.Template, BackupCheckJob(c, "x").Spec.Template, RestoreJob(c, "x", "x").Spec.Template,
		},
		"drill": {DrillJob(c, "x", "x", "x").Spec.Template},
	} {
		for _, template := range templates {
			if got := roles[template.Spec.ServiceAccountName]; got != want {
				t.Errorf("a %s pod has the identity %q, want %q", template.Labels[labelRole], got, want)
			}
		}
	}
}

// A ResourceQuota requires requests and limits on every container. Those of the OpenBao container
// come from the spec.
func TestHelperContainersDeclareResources(t *testing.T) {
	c := newCluster("2.6.2")
	c.Spec.Snapshots = &v1alpha1.Snapshots{}
	for _, pod := range []corev1.PodSpec{
		statefulSets(Objects(c, DesiredState{Voters: 3}))[0].Spec.Template.Spec,
		SnapshotJob(c, "now", "x", "x").Spec.Template.Spec,
	} {
		for _, o := range pod.Containers {
			if o.Name != ContainerName && len(o.Resources.Limits)+len(o.Resources.Requests) < 4 {
				t.Errorf("container %s has resources %v, want CPU and memory requests and limits", o.Name, o.Resources)
			}
		}
	}
}

func statefulSets(objects []Object) (all []*appsv1.StatefulSet) {
	for _, o := range objects {
		if s, ok := o.(*appsv1.StatefulSet); ok {
			all = append(all, s)
		}
	}
	return all
}

func selectorOf(o Object) map[string]string {
	switch o := o.(type) {
	case *corev1.Service:
		return o.Spec.Selector
	case *appsv1.StatefulSet:
		return o.Spec.Selector.MatchLabels
	case *policyv1.PodDisruptionBudget:
		return o.Spec.Selector.MatchLabels
	}
	return nil
}

func matchesLabels(selector, labels map[string]string) bool {
	all := maps.Clone(labels)
	maps.Copy(all, selector)
	return maps.Equal(all, labels)
}
