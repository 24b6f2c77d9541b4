package kmsrotationplan

import (
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/baokms/baokms/api/v1alpha1"
)

func TestWatchEventsEnqueueAffectedPlans(t *testing.T) {
	newPlan := func(name, provider string) *v1alpha1.KMSRotationPlan {
		p := &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: name}}
		p.Spec.ProviderName, p.Spec.Nodes.Names = provider, []string{"cp-1"}
		return p
	}
	first, second, misnamed, otherCluster := newPlan("first", "a"), newPlan("second", "a"),
		newPlan("misnamed", "c"), newPlan("other-cluster", "d")
	second.Spec.Nodes = v1alpha1.NodeSet{} // the default selector
	misnamed.Status.Nodes = []v1alpha1.NodeStatus{{Name: "cp-1"}}
	otherCluster.Status.Nodes = []v1alpha1.NodeStatus{{Name: "cp-1", LastSeen: new(metav1.Now())}}
	r := &Reconciler{Client: fakeClient(t, nil, first, second, misnamed, otherCluster, newPlan("other", "b"))}
	report := &v1alpha1.KMSNodeReport{Spec: v1alpha1.KMSNodeReportSpec{ProviderName: "a", NodeName: "cp-1"}}
	for _, c := range []struct {
		change string
		got    []reconcile.Request
		want   []string
	}{
		{"a report", r.plansForReport(t.Context(), report), []string{"first", "misnamed", "second"}},
		{"a Node", r.plansWithSelector(t.Context(), nodeMetadata()), []string{"second"}},
	} {
		var got []string
		for _, request := range c.got {
			got = append(got, request.Name)
		}
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("a change to %s enqueued %q, want %q", c.change, got, c.want)
		}
	}
}
