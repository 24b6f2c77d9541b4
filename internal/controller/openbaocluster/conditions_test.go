package openbaocluster

import (
	"errors"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

func TestDegradedOnlyAfterElectionGracePeriod(t *testing.T) {
	for since, want := range map[time.Duration]metav1.ConditionStatus{
		10 * time.Second: metav1.ConditionFalse,
		5 * time.Minute:  metav1.ConditionTrue,
	} {
		rc := newOfflineReconciliation(&v1alpha1.OpenBaoCluster{})
		rc.now = func() time.Time { return time.Now().Add(since) }
		for _, conditionType := range requiredConditions {
			rc.markTrue(conditionType, reasonReady, "")
		}
		rc.markFalse(v1alpha1.ConditionAvailable, reasonNoLeader, "No leader is reachable.")
		rc.summarizeStatus(nil)
		if got := findCondition(rc.cluster.Status.Conditions, v1alpha1.ConditionDegraded); got.Status != want {
			t.Errorf("after %v: Degraded = %s (%s), want %s", since, got.Status, got.Message, want)
		}
	}
}

// A message that changed on every attempt would cause a reconciliation loop.
func TestFormatErrorRemovesLocalAddress(t *testing.T) {
	for _, port := range []string{"40001", "40002"} {
		err := errors.New(`Get "https://bao-0:8200/v1/sys/health": read tcp 10.0.0.1:` + port + "->10.0.0.2:8200: read: connection reset by peer")
		const want = `Get "https://bao-0:8200/v1/sys/health": read tcp 10.0.0.2:8200: read: connection reset by peer`
		if got := formatError(err); got != want {
			t.Errorf("formatError() = %s, want %s", got, want)
		}
	}
}

// A paused cluster has no step message, so the condition needs a default one.
func TestRaftStatusOfPausedClusterWithoutLeader(t *testing.T) {
	rc := newOfflineReconciliation(&v1alpha1.OpenBaoCluster{})
	rc.tls.data = map[string][]byte{}
	rc.setRaftStatus(rc.observed, rc.tls, decide.Step{Converged: true})
	rc.expectCondition(t, v1alpha1.ConditionRaftHealthy, metav1.ConditionUnknown, reasonNoLeader, "Raft")
}

// The cases correspond to a wrong seal key, lost data and a missing seal Secret.
func TestAvailableConditionExplainsUnreadyPods(t *testing.T) {
	createdAt := metav1.NewTime(time.Now().Add(-2 * podStartTimeout))
	for _, c := range []struct {
		phase              corev1.PodPhase
		health, wantDetail string
	}{
		{corev1.PodRunning, `{"initialized":true,"sealed":true}`, "spec.seal"},
		{corev1.PodRunning, `{"initialized":false,"sealed":true}`, "kubectl get pv"},
		{corev1.PodPending, "", "Pending"},
	} {
		rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{})
		rc.stubOpenBao(t, func(string) string { return c.health })
		rc.observed.pods = map[string]*corev1.Pod{"bao-0": {
			ObjectMeta: metav1.ObjectMeta{Name: "bao-0", CreationTimestamp: createdAt},
			Status:     corev1.PodStatus{Phase: c.phase},
		}}
		rc.observed = rc.connector().observeRaft(t.Context(), rc.observed.workloadState)
		rc.setRaftStatus(rc.observed, rc.tls, decide.Step{Converged: true})
		rc.expectCondition(t, v1alpha1.ConditionAvailable, metav1.ConditionFalse, reasonNoLeader, "bao-0", c.wantDetail)
	}
}

// Before the first restart of a rollout, all nodes are healthy but outdated.
func TestNotReadyWhileChangeIsPending(t *testing.T) {
	for name, change := range map[string]func(*testReconciliation){
		"no change":           func(*testReconciliation) {},
		"upgrade in progress": func(rc *testReconciliation) { rc.cluster.Status.Upgrade = &v1alpha1.UpgradeStatus{} },
		"stale StatefulSet status": func(rc *testReconciliation) {
			rc.observed.voters = &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Generation: 2}}
		},
		"object applied": func(rc *testReconciliation) {
			if err := rc.writer.Apply(t.Context(), render.InitConfigMap(rc.cluster, render.DesiredState{})); err != nil {
				t.Fatal(err)
			}
		},
	} {
		rc, want := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}), reasonProgressing
		if change(rc); name == "no change" {
			want = reasonReady
		}
		for _, conditionType := range requiredConditions {
			rc.markTrue(conditionType, reasonReady, "")
		}
		rc.summarizeStatus(nil)
		if got := findCondition(rc.cluster.Status.Conditions, v1alpha1.ConditionReady); got.Reason != want {
			t.Errorf("%s: Ready reason = %s (%s), want %s", name, got.Reason, got.Message, want)
		}
	}
}

func TestPausedClusterReportsHealthyRaft(t *testing.T) {
	rc := newDeployedReconciliation(t)
	rc.stubToken()
	rc.serveOpenBao(t, respondWith(`{"initialized":true,"cluster_id":"original","data":{"leader":"bao-0",
		"servers":{"bao-0":{"healthy":true},"bao-1":{"healthy":true},"bao-2":{"healthy":true}}}}`))
	if err := rc.client.Create(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("bao-tls"), Data: rc.tls.data}); err != nil {
		t.Fatal(err)
	}
	if _, err := rc.reconcilePaused(t.Context(), rc.observed.workloadState); err != nil {
		t.Fatal(err)
	}
	rc.expectCondition(t, v1alpha1.ConditionRaftHealthy, metav1.ConditionTrue, reasonVotersHealthy)
}
