//go:build e2e

package manager

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
)

// setNodeOwner makes a Node the owner of its report, as an in-cluster reporter does.
func (f *fleet) setNodeOwner(node string) {
	f.t.Helper()
	owner := getObject(f.t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}})
	r := getObject(f.t, emptyReport(node, f.provider))
	original := r.DeepCopy()
	r.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node, UID: owner.UID}}
	if err := env.client.Patch(f.t.Context(), r, client.MergeFrom(original)); err != nil {
		f.t.Fatal(err)
	}
}

// waitForMigration waits until the plan's only StorageVersionMigration exists.
func (f *fleet) waitForMigration(p *v1alpha1.KMSRotationPlan) {
	f.t.Helper()
	s := f.waitForStatus(p, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		g.Expect(conditionState(s, v1alpha1.ConditionRewritten)).To(gomega.Equal("False MigrationPending"))
	})
	m := &storagemigrationv1.StorageVersionMigration{ObjectMeta: metav1.ObjectMeta{Name: s.Rewrite.Resources[0].Migration}}
	eventually(f.t, func(g gomega.Gomega) {
		g.Expect(env.client.Get(f.t.Context(), client.ObjectKeyFromObject(m), m)).To(gomega.Succeed())
	})
	deleteOnCleanup(f.t, m)
	if m.Spec.Resource != (metav1.GroupResource{Resource: "secrets"}) || !metav1.IsControlledBy(m, p) {
		f.t.Errorf("migration has resource %v and owners %v, want secrets and the plan", m.Spec.Resource, m.OwnerReferences)
	}
}

// The plan reports a missing migration API, then an unknown resource, and starts the rewrite when
// both are resolved.
func TestRewriteWaitsForMigrationAPI(t *testing.T) {
	t.Parallel()
	var available atomic.Bool
	rec := &requestRecorder{intercept: func(r *http.Request) *http.Response {
		switch {
		case available.Load():
		case r.URL.Path == "/apis":
			r.Header.Set("Accept", "application/json") // Disable aggregated discovery.
		case strings.HasPrefix(r.URL.Path, "/apis/storagemigration.k8s.io/"):
			return &http.Response{StatusCode: http.StatusNotFound, Header: http.Header{}, Request: r,
				Body: io.NopCloser(strings.NewReader("404 page not found"))}
		}
		return nil
	}}
	f := newFleet(t)
	createObject(t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: f.nodeName(1)}})
	f.writeReport(f.nodeName(1), f.healthyStatus(3, 7))
	f.setNodeOwner(f.nodeName(1))
	p := f.createPlan("plan", 1, func(s *v1alpha1.KMSRotationPlanSpec) {
		s.Rewrite = &v1alpha1.Rewrite{Resources: []string{"secrets"}}
	})
	f.startManager(rec.wrapConfig(env.api.RESTConfig()), nil)
	f.waitForPhase(p, v1alpha1.Rewriting)
	f.waitForStatus(p, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		g.Expect(conditionState(s, v1alpha1.ConditionRewritten)).To(gomega.Equal("False NoMigrationAPI"))
	})
	f.updateSpec(p, func(s *v1alpha1.KMSRotationPlanSpec) { s.Rewrite.Resources = []string{"secrets", "example.org/things"} })
	available.Store(true)
	f.waitForStatus(p, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		f.writeReport(f.nodeName(1), f.healthyStatus(3, 7)) // Simulate a heartbeat.
		g.Expect(conditionState(s, v1alpha1.ConditionRewritten)).To(gomega.Equal("False InvalidResources"))
		g.Expect(s.Rewrite.Resources).To(gomega.HaveLen(2), "the migration of Secrets has not started")
	})
	f.updateSpec(p, func(s *v1alpha1.KMSRotationPlanSpec) { s.Rewrite.Resources = []string{"secrets"} })
	f.waitForMigration(p)
}

func TestRewriteWaitsForEtcdSpace(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	createObject(t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: f.nodeName(1)}})
	f.writeReport(f.nodeName(1), f.healthyStatus(3, 7))
	f.setNodeOwner(f.nodeName(1))
	p := f.createPlan("plan", 1, func(s *v1alpha1.KMSRotationPlanSpec) {
		s.Rewrite = &v1alpha1.Rewrite{Resources: []string{"secrets"}, EtcdQuotaBytes: 64 << 10}
	})
	rec := &requestRecorder{}
	f.startManager(rec.wrapConfig(env.api.RESTConfig()), nil)
	f.waitForStatus(p, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		g.Expect(conditionState(s, v1alpha1.ConditionRewritten)).To(gomega.Equal("False InsufficientSpace"))
	})
	for _, request := range rec.recordedRequests() {
		if request.resource == "storageversionmigrations" && request.verb == "create" {
			t.Error("the manager created a migration that exceeds the quota")
		}
	}
	f.updateSpec(p, func(s *v1alpha1.KMSRotationPlanSpec) { s.Rewrite.EtcdQuotaBytes = 0 })
	f.waitForMigration(p)
}
