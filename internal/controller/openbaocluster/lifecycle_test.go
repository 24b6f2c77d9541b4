package openbaocluster

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onsi/gomega"
	"github.com/openbao/openbao/api/v2"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/apply"
)

func newClusterWithKeys() *v1alpha1.OpenBaoCluster {
	return &v1alpha1.OpenBaoCluster{Spec: v1alpha1.OpenBaoClusterSpec{
		KMSKeys:           []v1alpha1.KMSKey{{MountPath: "transit", KeyName: "workload"}},
		DeletionPolicy:    v1alpha1.DeletionDeleteVolumes,
		ReconcilePolicies: true,
	}}
}

// Deleting the CRD sets the deletion timestamp without running admission policies.
func TestFinalizationRequiresConfirmation(t *testing.T) {
	for confirmation, confirmed := range map[string]bool{"": false, "yes": false, "bao": true} {
		c := newClusterWithKeys()
		c.Finalizers, c.DeletionTimestamp = []string{finalizer}, new(metav1.Now())
		c.Annotations = map[string]string{"kms.baokms.io/confirm-deletion": confirmation}
		set, ca := &appsv1.StatefulSet{ObjectMeta: namedMeta("bao")}, &corev1.Secret{ObjectMeta: namedMeta("bao-ca")}
		g, f := gomega.NewWithT(t), newNodeFixture(t, c, set, ca)
		g.Expect(f.client.Delete(t.Context(), f.pod)).To(gomega.Succeed())

		g.Expect(f.reconcileDelete(t.Context())).To(gomega.Equal(confirmed), "confirmation %q", confirmation)
		g.Expect([]bool{f.exists(t, set), f.exists(t, ca), f.exists(t, f.pvc)}).To(gomega.HaveEach(!confirmed))
	}
}

func TestKeysOutsideTheSpecRequireConfirmation(t *testing.T) {
	g, c := gomega.NewWithT(t), newClusterWithKeys()
	c.Name, c.Spec.KMSKeys = "bao", nil
	g.Expect(canDeleteVolumes(c)).To(gomega.BeTrue())
	c.Status.KMSKeys = []v1alpha1.KMSKeyStatus{{MountPath: "transit-kms", KeyName: "listed"}}
	g.Expect(canDeleteVolumes(c)).To(gomega.BeFalse())
}

// Deleting the namespace removes the PVCs even if the deletion of the OpenBaoCluster is denied.
func TestVolumesAreRetainedUntilDeletionIsConfirmed(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, newClusterWithKeys())
	f.pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	g.Expect(f.client.Update(t.Context(), f.pv)).To(gomega.Succeed())
	f.observed.pvcs[f.pvc.Name].Status.Phase = corev1.ClaimBound

	g.Expect(f.reconcileStorage(t.Context(), f.observed.workloadState)).To(gomega.Succeed())
	g.Expect(f.exists(t, f.pv)).To(gomega.BeTrue())
	g.Expect(f.pv.Spec.PersistentVolumeReclaimPolicy).To(gomega.Equal(corev1.PersistentVolumeReclaimRetain))
}

func TestScalingUpRejectsForeignPVC(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, newClusterWithKeys())
	g.Expect(f.client.Create(t.Context(), &corev1.PersistentVolumeClaim{ObjectMeta: namedMeta("data-bao-3")})).To(gomega.Succeed())
	for replicas, want := range map[int32]bool{3: false, 4: true} {
		set := &appsv1.StatefulSet{ObjectMeta: namedMeta("bao"), Spec: appsv1.StatefulSetSpec{Replicas: &replicas}}
		_, conflict := errors.AsType[*apply.OwnershipError](f.objects().checkPVCOwnership(t.Context(), set))
		g.Expect(conflict).To(gomega.Equal(want), "%d replicas", replicas)
	}
}

// newDeniedFixture returns a cluster with a ready voter that denied reading the Raft state.
func newDeniedFixture(t *testing.T) nodeFixture {
	f := newNodeFixture(t, newClusterWithKeys())
	f.observed.pods[f.pod.Name].Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	f.observed.raft, f.observed.raftErr = nil, &api.ResponseError{StatusCode: http.StatusForbidden}
	f.cluster.Status.ClusterID, f.observed.clusterID = "id", "id"
	f.observed.health = map[string]*healthResult{f.pod.Name: {HealthResponse: api.HealthResponse{Initialized: true, ClusterID: "id"}}}
	return f
}

func TestPoliciesAreRestoredWithoutRaftState(t *testing.T) {
	g, f := gomega.NewWithT(t), newDeniedFixture(t)
	writes := f.recordOpenBaoWrites(t, respondWith(`{"data":{"policy":""}}`))
	f.policies().reconcile(t.Context())
	var paths []string
	for _, write := range writes() {
		paths = append(paths, write.path)
	}
	g.Expect(paths).To(gomega.ContainElements("/v1/sys/policies/acl/baokms-controller", "/v1/sys/policies/acl/transit/workload"))
}

// The responses are those of OpenBao 2.7.
func TestPolicyLoginFailureIsReportedAndRetried(t *testing.T) {
	t.Run("the auth method is missing", func(t *testing.T) {
		testPolicyLoginFailure(t, func(w http.ResponseWriter) {
			w.Header().Set("X-Vault-Inline-Auth-Failed", "true")
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, `{"errors":["permission denied"]}`)
		})
	})
	t.Run("the TokenReview fails", func(t *testing.T) {
		testPolicyLoginFailure(t, func(w http.ResponseWriter) {
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, `{"errors":["failed to perform inline authentication: permission denied"]}`)
		})
	})
}

func testPolicyLoginFailure(t *testing.T, reject func(http.ResponseWriter)) {
	g, f := gomega.NewWithT(t), newDeniedFixture(t)
	var logins atomic.Int32
	f.recordOpenBaoWrites(t, func(w http.ResponseWriter, _ *http.Request) {
		logins.Add(1)
		reject(w)
	})
	start := time.Now()
	for _, step := range []struct {
		elapsed time.Duration
		logins  int32
	}{{0, 1}, {5*time.Minute - time.Second, 1}, {5 * time.Minute, 2}} {
		f.now = func() time.Time { return start.Add(step.elapsed) }
		f.policies().reconcile(t.Context())
		f.expectCondition(t, v1alpha1.ConditionPoliciesReady, metav1.ConditionFalse, reasonControllerUnauthorized)
		g.Expect(logins.Load()).To(gomega.Equal(step.logins), "after %s", step.elapsed)
	}

	// A repaired login ends the delay.
	f.observed.raft, f.observed.raftErr = &api.AutopilotState{Leader: f.pod.Name}, nil
	f.recordOpenBaoWrites(t, respondWith(`{"data":{"policy":""}}`))
	f.policies().reconcile(t.Context())
	f.expectCondition(t, v1alpha1.ConditionPoliciesReady, metav1.ConditionTrue, reasonPoliciesVerified)
}

func TestConditionEventTypes(t *testing.T) {
	type condition = metav1.Condition
	policyError := func(message string) condition {
		return condition{Type: v1alpha1.ConditionPoliciesReady, Status: "False", Reason: reasonPoliciesNotVerified, Message: message}
	}
	degraded := condition{Type: v1alpha1.ConditionDegraded, Status: "True", Reason: reasonFailed}
	healthy := condition{Type: v1alpha1.ConditionDegraded, Status: "False", Reason: reasonAsExpected}
	converged := condition{Type: v1alpha1.ConditionRaftHealthy, Status: "True", Reason: reasonVotersHealthy}
	restarting := condition{Type: v1alpha1.ConditionRaftHealthy, Status: "False", Reason: reasonProgressing}
	initializing := condition{Type: v1alpha1.ConditionInitialized, Status: "False", Reason: reasonInitializing}
	for name, test := range map[string]struct {
		before, after condition
		want          string
	}{
		"first policy error":   {condition{}, policyError("a"), corev1.EventTypeWarning},
		"changed policy error": {policyError("a"), policyError("b"), corev1.EventTypeWarning},
		"degradation":          {healthy, degraded, corev1.EventTypeWarning},
		"planned restart":      {converged, restarting, corev1.EventTypeNormal},
		"recovery":             {degraded, healthy, corev1.EventTypeNormal},
		"initialization":       {condition{}, initializing, corev1.EventTypeNormal},
	} {
		t.Run(name, func(t *testing.T) {
			recorder := events.NewFakeRecorder(1)
			rc := newClusterScope(&Reconciler{recorder: recorder}, newClusterWithKeys())
			rc.emitConditionEvents([]condition{test.before}, []condition{test.after})
			gomega.NewWithT(t).Expect(recorder.Events).To(gomega.Receive(gomega.HavePrefix(test.want)))
		})
	}
}
