package openbaocluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/openbao/openbao/api/v2"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// newDeployedReconciliation returns a reconciliation of three ready voters whose revision, with
// version 2.7.2, is the last good one. bao-0 is the leader.
func newDeployedReconciliation(t *testing.T) *testReconciliation {
	t.Helper()
	c := &v1alpha1.OpenBaoCluster{Spec: v1alpha1.OpenBaoClusterSpec{Version: "2.7.2", Replicas: 3}}
	c.Spec.Storage.Size, c.Status.ClusterID = resource.MustParse("1Gi"), "original"
	rc := newTestReconciliation(t, c)
	revision := render.NewRevision(c, render.DesiredState{})
	objects := render.Objects(c, render.DesiredState{Voters: 3, LastGood: &revision})
	raft := &api.AutopilotState{Leader: "bao-0", Servers: map[string]*api.AutopilotServer{}}
	for i := range 3 {
		pod := &corev1.Pod{ObjectMeta: *revision.Voter.ObjectMeta.DeepCopy(), Spec: revision.Voter.Spec}
		pod.Namespace, pod.Name = c.Namespace, render.PodName(c, i)
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		pvc := metav1.ObjectMeta{Namespace: c.Namespace, Name: render.PVCName(pod.Name), Labels: render.Labels(c), UID: "original"}
		objects = append(objects, pod, &corev1.PersistentVolumeClaim{ObjectMeta: pvc})
		raft.Voters = append(raft.Voters, pod.Name)
		raft.Servers[pod.Name] = &api.AutopilotServer{Healthy: true, Version: "2.7.2"}
		c.Status.Members = append(c.Status.Members, v1alpha1.RaftMember{Name: pod.Name, Role: v1alpha1.RaftVoter, ClaimUID: pvc.UID})
	}
	for _, o := range objects {
		if err := rc.client.Create(t.Context(), o); err != nil {
			t.Fatal(err)
		}
	}
	if err := rc.refreshWorkloads(t.Context()); err != nil {
		t.Fatal(err)
	}
	rc.observed.raft, rc.revisions = raft, revisions{update: revision, lastGood: &revision}
	return rc
}

func TestRevisionIsProvenByLeaderWithRequestedVersion(t *testing.T) {
	for _, c := range []struct {
		pod, reported string
		proven        bool
		reason        string
	}{
		{"bao-2", "2.7.9", false, reasonProgressing},
		{"bao-0", "", false, reasonProgressing},
		{"bao-0", "2.7.2", false, reasonVersionMismatch},
		{"bao-0", "2.7.9+hsm", true, reasonProgressing},
	} {
		rc := newDeployedReconciliation(t)
		rc.cluster.Spec.Version = "2.7.9"
		rc.revisions.update = render.NewRevision(rc.cluster, render.DesiredState{})
		rc.observed.pods[c.pod].Annotations = rc.revisions.update.Voter.Annotations
		rc.observed.health = map[string]*healthResult{c.pod: {HealthResponse: api.HealthResponse{Version: c.reported}}}
		if got := rc.observed.isUpdateProven(rc.revisions); got != c.proven {
			t.Errorf("%s reports %q: proven = %t, want %t", c.pod, c.reported, got, c.proven)
		}
		rc.rolloutPlanner().setRolloutStatus(decide.Step{})
		rc.expectCondition(t, v1alpha1.ConditionUpToDate, metav1.ConditionFalse, c.reason)
	}
}

func TestRollingUpdateIsRevertibleUntilNewVersionLeads(t *testing.T) {
	for leader, wantBlocked := range map[string]bool{"bao-0": false, "bao-2": true} {
		rc := newDeployedReconciliation(t)
		rc.observed.voters.Annotations[render.AnnotationVersion] = "2.7.3"
		rc.observed.raft.Servers["bao-2"].Version, rc.observed.raft.Leader = "2.7.3", leader
		if _, err := rc.reconcileUpgrade(t.Context()); err != nil || (rc.upgradeBlocked != nil) != wantBlocked {
			t.Errorf("leader %s: blocked = %v (error: %v), want blocked = %t", leader, rc.upgradeBlocked, err, wantBlocked)
		}
	}
}

func TestStepDownsAreLimited(t *testing.T) {
	rc, now, attempts := newDeployedReconciliation(t), time.Now(), 0
	rc.now = func() time.Time { return now }
	stepDown := decide.Step{Action: decide.StepDown}
	for range 100 {
		rc.rolloutPlanner().updateLeaderTransfer()
		if rc.rolloutPlanner().limitStepDowns(stepDown).Action == decide.StepDown {
			rc.membership().recordStepDown("bao-0")
			attempts++
		}
		now = now.Add(pollInterval)
	}
	if attempts != maxStepDowns {
		t.Errorf("got %d attempts, want %d", attempts, maxStepDowns)
	}
	rc.rolloutPlanner().setRolloutStatus(decide.Step{})
	rc.summarizeStatus(nil)
	rc.expectCondition(t, v1alpha1.ConditionDegraded, metav1.ConditionTrue, reasonLeaderTransferFailed, "bao-0")
	rc.cluster.Generation++
	rc.rolloutPlanner().updateLeaderTransfer()
	if got := rc.rolloutPlanner().limitStepDowns(stepDown); got.Action != decide.StepDown {
		t.Errorf("step after a spec change = %+v, want StepDown", got)
	}
}

func TestRevisionIsRolledBackIfNoVoterTakesOver(t *testing.T) {
	standby := &healthResult{HealthResponse: api.HealthResponse{Initialized: true, Standby: true, ClusterID: "original", Version: "2.7.2"}}
	active := &healthResult{HealthResponse: standby.HealthResponse}
	active.Standby = false
	for name, test := range map[string]struct {
		elapsed   time.Duration
		lastVoter *healthResult
		want      decide.Action
	}{
		"election in progress":              {time.Minute, standby, decide.NoAction},
		"only standbys":                     {3 * time.Minute, standby, decide.Restart},
		"active node denies the controller": {3 * time.Minute, active, decide.NoAction},
		"unreachable voter":                 {3 * time.Minute, &healthResult{err: context.DeadlineExceeded}, decide.NoAction},
	} {
		rc := newDeployedReconciliation(t)
		rc.cluster.Spec.Metrics = true
		rc.revisions.update = render.NewRevision(rc.cluster, render.DesiredState{})
		for _, pod := range []string{"bao-1", "bao-2"} {
			rc.observed.pods[pod].Annotations = rc.revisions.update.Voter.Annotations
		}
		rc.membership().recordStepDown("bao-0")
		rc.markFalse(v1alpha1.ConditionAvailable, reasonNoLeader, "")
		rc.observed.raft, rc.observed.clusterID = nil, "original"
		rc.observed.health = map[string]*healthResult{"bao-0": standby, "bao-1": standby, "bao-2": test.lastVoter}
		now := rc.cluster.Status.LeaderTransfer.LastAttemptTime.Add(test.elapsed)
		rc.now = func() time.Time { return now }

		desired := &render.DesiredState{}
		step, _ := rc.rolloutPlanner().planNextStep(desired)
		rc.rolloutPlanner().selectTemplates(desired, step)
		if step.Action != test.want || desired.UpdateVoters || step.Action == decide.Restart && step.Ordinal == 0 {
			t.Errorf("%s: step = %+v, want action %q on an updated voter, with the last good template", name, step, test.want)
		}
	}
}

func TestPruningKeepsLastGoodConfiguration(t *testing.T) {
	rc := newDeployedReconciliation(t)
	rc.cluster.Spec.Metrics = true
	rc.revisions.update = render.NewRevision(rc.cluster, render.DesiredState{})
	rc.resetObserved()
	key := objectKey("keys", render.ServerConfigMapName(rc.cluster, rc.revisions.lastGood.Config))
	for _, wantKept := range []bool{true, false} {
		if err := rc.objects().pruneServerConfigs(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := rc.client.Get(t.Context(), key, &corev1.ConfigMap{}); (err == nil) != wantKept {
			t.Errorf("reading the first revision's ConfigMap: %v, want kept = %t", err, wantKept)
		}
		rc.revisions.lastGood = &rc.revisions.update
	}
}

func TestClusterIDChangesOnlyWithMajorityOfOriginalVolumes(t *testing.T) {
	for _, c := range []struct {
		name       string
		pods       int
		newVolumes bool
		want       string
	}{
		{"one pod reports another ID", 1, false, "original"},
		{"two new pods report another ID", 2, true, "original"},
		{"a snapshot was restored", 2, false, "other"},
	} {
		rc := newDeployedReconciliation(t)
		rc.stubToken()
		ids := map[string]string{"bao-1": "original", "bao-2": "original"}
		for _, pod := range rc.observed.voterPodNames()[:c.pods] {
			ids[pod] = "other"
			if c.newVolumes {
				rc.observed.pvcs[render.PVCName(pod)].UID = "new"
			}
		}
		rc.stubOpenBao(t, func(pod string) string { return fmt.Sprintf(`{"initialized":true,"cluster_id":%q}`, ids[pod]) })
		rc.observed = rc.connector().observeRaft(t.Context(), rc.observed.workloadState)
		for pod, id := range ids {
			if _, err := rc.connector().newAuthenticatedClient(t.Context(), rc.observed, pod); (err == nil) != (id == c.want) {
				t.Errorf("%s: authenticating to %s with ID %s: %v, want success only for ID %s", c.name, pod, id, err, c.want)
			}
		}
	}
}

func TestOnlyYesReplacesVolume(t *testing.T) {
	for value, want := range map[string]decide.Action{"yes": decide.RemovePeer, "no": decide.NoAction, "false": decide.NoAction} {
		rc := newDeployedReconciliation(t)
		rc.observed.pvcs["data-bao-1"].Annotations = map[string]string{AnnotationReplace: value}
		if got := decide.Next(rc.observed.membershipState(rc.revisions, rc.restartsBlocked)); got.Action != want {
			t.Errorf("replace=%s: step = %+v, want action %q", value, got, want)
		}
	}
}

func TestSizeChangeOrphansPodsOfOneStatefulSet(t *testing.T) {
	for name, c := range map[string]struct {
		arrange       func(*testReconciliation)
		wantDeletions int
	}{
		"healthy cluster":           {func(*testReconciliation) {}, 1},
		"same size":                 {func(rc *testReconciliation) { rc.cluster.Spec.Storage.Size = resource.MustParse("1024Mi") }, 0},
		"no leader":                 {func(rc *testReconciliation) { rc.observed.raft = nil }, 0},
		"unproven revision":         {func(rc *testReconciliation) { rc.revisions.update.Name = "new" }, 0},
		"other StatefulSet missing": {func(rc *testReconciliation) { rc.observed.voters = nil }, 0},
	} {
		rc, deletions := newDeployedReconciliation(t), 0
		rc.cluster.Spec.Storage.Size = resource.MustParse("2Gi")
		c.arrange(rc)
		rc.writer.Client = interceptor.NewClient(rc.client.(client.WithWatch), interceptor.Funcs{
			Delete: func(_ context.Context, _ client.WithWatch, o client.Object, options ...client.DeleteOption) error {
				deletions++
				policy := (&client.DeleteOptions{}).ApplyOptions(options).PropagationPolicy
				if _, isSet := o.(*appsv1.StatefulSet); !isSet || policy == nil || *policy != metav1.DeletePropagationOrphan {
					t.Errorf("%s: deleted %T with options %v, want an orphaning StatefulSet deletion", name, o, options)
				}
				return nil
			},
		})
		if _, err := rc.objects().reconcilePVCTemplates(t.Context()); err != nil || deletions != c.wantDeletions {
			t.Errorf("%s: got %d deletions (error: %v), want %d", name, deletions, err, c.wantDeletions)
		}
	}
}

func TestProgressDeadlineRestartsWithEachNewPod(t *testing.T) {
	rc := newDeployedReconciliation(t)
	rc.markFalse(v1alpha1.ConditionRaftHealthy, reasonVotersMissing, "bao-1 is sealed.")
	rc.now = func() time.Time { return time.Now().Add(time.Hour) }
	rc.summarizeStatus(nil)
	rc.expectCondition(t, v1alpha1.ConditionDegraded, metav1.ConditionTrue, reasonProgressDeadlineExceeded, "bao-1 is sealed")
	rc.observed.pods["bao-1"].CreationTimestamp = metav1.NewTime(rc.now())
	rc.summarizeStatus(nil)
	rc.expectCondition(t, v1alpha1.ConditionDegraded, metav1.ConditionFalse, reasonAsExpected)
}

func TestOnlyUnscheduledPodWithoutPVCIsDeleted(t *testing.T) {
	newPod := func(name, node string) *corev1.Pod {
		return &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec:       corev1.PodSpec{NodeName: node},
			Status:     corev1.PodStatus{Phase: corev1.PodPending},
		}
	}
	rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}, newPod("bao-0", ""), newPod("bao-1", "node"), newPod("bao-2", ""),
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data-bao-2"}})
	if err := rc.refreshWorkloads(t.Context()); err != nil {
		t.Fatal(err)
	}
	rc.observed.pvcs = nil // The cache does not contain the new PVC yet.
	if err := errors.Join(rc.membership().deletePodsWithoutPVC(t.Context()), rc.refreshWorkloads(t.Context())); err != nil {
		t.Fatal(err)
	}
	if got, want := rc.observed.voterPodNames(), []string{"bao-1", "bao-2"}; !slices.Equal(got, want) {
		t.Errorf("remaining pods = %v, want %v", got, want)
	}
}
