package openbaocluster

import (
	"net/http/httptest"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func TestMetrics(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	cluster := func(name string, voters *v1alpha1.Voters, conditions ...metav1.Condition) *v1alpha1.OpenBaoCluster {
		return &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "keys", Name: name},
			Spec: v1alpha1.OpenBaoClusterSpec{Replicas: 3}, Status: v1alpha1.OpenBaoClusterStatus{Voters: voters, Conditions: conditions}}
	}
	withKeys := cluster("with-keys", nil)
	withKeys.Status.KMSKeys = []v1alpha1.KMSKeyStatus{
		{MountPath: "transit", KeyName: "rotated", Exists: true, LatestVersion: 3, BackedUpVersion: 2},
		{MountPath: "transit", KeyName: "deleted", LatestVersion: 1, BackedUpVersion: 1},
	}
	drilled := cluster("drilled", nil)
	drilled.Spec.RestoreDrills = &v1alpha1.RestoreDrills{Interval: metav1.Duration{Duration: time.Hour}}
	drilled.Status.RestoreDrills = &v1alpha1.RestoreDrillStatus{LastVerified: &v1alpha1.RestoreDrillResult{Time: metav1.Unix(1000, 0)}}
	drilled.Status.Certificates = []v1alpha1.CertificateStatus{{Name: certificateAdminCA, NotAfter: metav1.Unix(2000, 0)}}
	c := fake.NewClientBuilder().WithScheme(scheme).WithObjects(
		withKeys,
		drilled,
		cluster("new", nil),
		cluster("leaderless", nil, metav1.Condition{Type: v1alpha1.ConditionAvailable, Status: "False", Reason: reasonNoLeader},
			metav1.Condition{Type: v1alpha1.ConditionRaftHealthy, Status: "Unknown", Reason: reasonNoLeader}),
		cluster("running", &v1alpha1.Voters{Desired: 3, Joined: 3, Healthy: 2, FailureTolerance: 0},
			metav1.Condition{Type: v1alpha1.ConditionAvailable, Status: "True", Reason: reasonHasLeader},
			metav1.Condition{Type: v1alpha1.ConditionDegraded, Status: "True", Reason: reasonCircularDependency}),
	).Build()
	registry, response := prometheus.NewPedanticRegistry(), httptest.NewRecorder()
	registry.MustRegister(collector{c})
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(response, httptest.NewRequest("GET", "/metrics", nil))
	goldentest.Check(t, "testdata/metrics.txt", response.Body.String())
}
