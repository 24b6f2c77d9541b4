package openbaocluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/openbao/openbao/api/v2"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// oldNodes are the voters before an upgrade. They run version 2.7.2 from the image "old".
var oldNodes = decide.Range{Size: 3}

// newUpgradeReconciliation returns a reconciliation of a cluster that consists of oldNodes and
// whose spec requests the given version and image.
func newUpgradeReconciliation(strategy v1alpha1.UpgradeStrategy, version, image string) *testReconciliation {
	c := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Name: strings.Repeat("b", 40)}}
	c.Spec.Version, c.Spec.Image, c.Spec.Replicas, c.Spec.Upgrade.Strategy = version, image, 3, strategy
	c.Status.Initialized, c.Status.Version = true, "2.7.2"
	template := corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{
		Annotations: map[string]string{render.AnnotationVersion: "2.7.2", render.AnnotationImage: "old"},
	},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Image: "mirror.example/old"}}}}
	rc := newOfflineReconciliation(c)
	rc.observed.voters = &appsv1.StatefulSet{
		Spec:   appsv1.StatefulSetSpec{Replicas: new(int32(3)), Ordinals: &appsv1.StatefulSetOrdinals{}, Template: *template.DeepCopy()},
		Status: appsv1.StatefulSetStatus{UpdateRevision: "1"},
	}
	rc.observed.pods, rc.observed.pvcs = map[string]*corev1.Pod{}, map[string]*corev1.PersistentVolumeClaim{}
	rc.observed.raft = &api.AutopilotState{Servers: map[string]*api.AutopilotServer{}}
	for i := range 3 {
		rc.observed.pods[render.PodName(c, i)] = &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
		rc.observed.pvcs[render.PVCName(render.PodName(c, i))] = &corev1.PersistentVolumeClaim{}
		rc.observed.raft.Servers[render.PodName(c, i)] = &api.AutopilotServer{Healthy: true, Version: "2.7.2", Status: "voter"}
	}
	return rc
}

// setDeployedVersion simulates applying a version and image to the StatefulSet.
func (rc *testReconciliation) setDeployedVersion(version, image string) {
	rc.observed.voters.Spec.Template.Annotations[render.AnnotationVersion],
		rc.observed.voters.Spec.Template.Annotations[render.AnnotationImage] = version, image
}

// expectUpgradeStep runs reconcileUpgrade and checks the effective version, image and desired
// voters.
func (rc *testReconciliation) expectUpgradeStep(t *testing.T, version, image string, nodes decide.Range) {
	t.Helper()
	effective, err := rc.reconcileUpgrade(t.Context())
	if err != nil || effective.Spec.Version != version || effective.Spec.Image != image {
		t.Fatalf("got version %s and image %s (error: %v, blocked: %v), want %s and %s",
			effective.Spec.Version, effective.Spec.Image, err, rc.upgradeBlocked, version, image)
	}
	if got := rc.observed.desiredVoters(); got != nodes {
		t.Errorf("desiredVoters() = %+v, want %+v", got, nodes)
	}
}

// An image change is a regular upgrade: it adds nodes and completes only after the image is
// applied, and it is not mistaken for a rollback.
func TestImageOnlyUpgrade(t *testing.T) {
	for strategy, next := range map[v1alpha1.UpgradeStrategy]decide.Range{
		v1alpha1.RollingUpdate: oldNodes,
		v1alpha1.BlueGreen:     {Start: 3, Size: 3},
	} {
		rc := newUpgradeReconciliation(strategy, "2.7.2", "new")
		for _, image := range []string{"old", "new"} {
			rc.expectUpgradeStep(t, "2.7.2", image, oldNodes)
			if rc.rolloutPlanner().completeUpgradeIfDone(decide.Step{Converged: true}); rc.cluster.Status.Upgrade == nil {
				t.Fatalf("%s: the upgrade completed before image %s was applied", strategy, image)
			}
		}
		if job := render.SnapshotCronJobName(rc.cluster) + "-" + rc.cluster.Status.Upgrade.Snapshot; len(job) > validation.LabelValueMaxLength {
			t.Errorf("Job name %s has %d characters, want at most 63", job, len(job))
		}
		rc.setDeployedVersion("2.7.2", "new")
		rc.expectUpgradeStep(t, "2.7.2", "new", next)
		// The StatefulSet is manually scaled to 0 after the new nodes have joined.
		rc.observed.voters.Spec.Replicas, rc.observed.voters.Spec.Ordinals.Start, rc.observed.pods = new(int32(0)), int32(next.Start), nil
		rc.expectUpgradeStep(t, "2.7.2", "new", next)
	}
}

// Such an upgrade would never complete.
func TestImageRewrittenByAdmissionDoesNotStartUpgrade(t *testing.T) {
	rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, "2.7.2", "old")
	if rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes); rc.cluster.Status.Upgrade != nil {
		t.Errorf("status.upgrade = %+v, want nil", rc.cluster.Status.Upgrade)
	}
}

func TestUpgradeRevertedBeforeRolloutKeepsOldNodes(t *testing.T) {
	for _, strategy := range []v1alpha1.UpgradeStrategy{v1alpha1.RollingUpdate, v1alpha1.BlueGreen} {
		for _, version := range []string{"2.7.2", "2.7.3"} {
			rc := newUpgradeReconciliation(strategy, version, "new")
			rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
			rc.cluster.Spec.Version, rc.cluster.Spec.Image = "2.7.2", "old"
			rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
			if rc.rolloutPlanner().completeUpgradeIfDone(decide.Step{Converged: true}); rc.cluster.Status.Upgrade != nil {
				t.Errorf("%s upgrade to %s is still in progress", strategy, version)
			}
		}
	}
}

// A rollback is allowed until an old node is removed, even if the new nodes caused a loss of quorum
// or the first attempt to apply the rollback failed.
func TestBlueGreenRollback(t *testing.T) {
	rc := newUpgradeReconciliation(v1alpha1.BlueGreen, "2.7.3", "new")
	rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
	rc.setDeployedVersion("2.7.3", "new")
	rc.observed.voters.Spec.Replicas = new(int32(4))
	rc.observed.raft.Servers[render.PodName(rc.cluster, 3)] = &api.AutopilotServer{Healthy: true, Version: "2.7.3", Status: "voter"}
	rc.expectUpgradeStep(t, "2.7.3", "new", decide.Range{Start: 3, Size: 3})

	rc.setRaftStatus(rc.observed, rc.tls, decide.Step{Converged: true})
	rc.cluster.Spec.Version, rc.cluster.Spec.Image, rc.observed.raft = "2.7.2", "old", nil
	oldPVC := rc.observed.pvcs[render.PVCName(render.PodName(rc.cluster, 0))]
	oldPVC.Annotations = map[string]string{AnnotationReplace: "yes"}
	rc.expectUpgradeStep(t, "2.7.3", "new", decide.Range{Start: 3, Size: 3})
	oldPVC.Annotations = nil
	for range 2 {
		rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
	}
	rc.setDeployedVersion("2.7.2", "old")
	rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
}

func TestRollingDowngradeIsBlockedWithoutLeader(t *testing.T) {
	rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, "2.7.3", "new")
	rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
	rc.setDeployedVersion("2.7.3", "new")
	rc.observed.raft.Servers[render.PodName(rc.cluster, 2)].Version = "2.7.3"
	rc.expectUpgradeStep(t, "2.7.3", "new", oldNodes)
	rc.setRaftStatus(rc.observed, rc.tls, decide.Step{Converged: true})
	rc.cluster.Spec.Version, rc.cluster.Spec.Image, rc.observed.raft = "2.7.2", "old", nil
	for range 2 {
		rc.expectUpgradeStep(t, "2.7.3", "new", oldNodes)
	}
}

// A target that fails to start can be corrected even if no node is reachable and the snapshot Job
// has been deleted.
func TestUpgradeTargetCanBeCorrected(t *testing.T) {
	rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, "2.7.9", "misspelled")
	rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
	rc.setDeployedVersion("2.7.9", "misspelled")
	rc.observed.raft = nil
	rc.cluster.Spec.Version, rc.cluster.Spec.Image, rc.cluster.Spec.Snapshots = "2.7.3", "new", &v1alpha1.Snapshots{}
	rc.expectUpgradeStep(t, "2.7.9", "misspelled", oldNodes)
	rc.expectUpgradeStep(t, "2.7.3", "new", oldNodes)

	rc = newUpgradeReconciliation(v1alpha1.BlueGreen, "2.7.2", "misspelled")
	rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
	rc.setDeployedVersion("2.7.2", "misspelled")
	rc.observed.raft = nil
	rc.cluster.Spec.Image = "new"
	rc.expectUpgradeStep(t, "2.7.2", "new", oldNodes)
}

func TestUpgradeIncludesManuallyScaledDownVoters(t *testing.T) {
	rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, "2.7.2", "new")
	rc.observed.voters.Spec.Replicas, rc.observed.pods, rc.observed.raft = new(int32(0)), nil, nil
	rc.observed.pvcs = map[string]*corev1.PersistentVolumeClaim{}
	for i := range 3 {
		rc.observed.pvcs[render.PVCName(render.PodName(rc.cluster, i))] = &corev1.PersistentVolumeClaim{}
	}
	rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
}

// A voter whose PVC was deleted can restart only when there are three voters, so scaling up must be
// possible during an upgrade.
func TestRollingUpgradeAllowsOnlyScaleUp(t *testing.T) {
	for replicas, want := range map[int32]int{1: 3, 5: 5} {
		rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, "2.7.3", "new")
		rc.cluster.Spec.Replicas = replicas
		rc.expectUpgradeStep(t, "2.7.2", "old", decide.Range{Size: want})
	}
}

// A re-created StatefulSet keeps the previous version, whether or not the read replica StatefulSet
// still exists. The new version then goes through the usual validation.
func TestDeletingStatefulSetDoesNotBypassUpgradeChecks(t *testing.T) {
	for _, version := range []string{"2.7.1", "2.7.3"} {
		for _, image := range []string{"old", ""} { // Without either StatefulSet, the default image is used.
			rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, version, "new")
			if image != "" {
				rc.observed.readReplicas = rc.observed.voters
			}
			rc.observed.voters = nil
			rc.expectUpgradeStep(t, "2.7.2", image, oldNodes)
			if started := rc.cluster.Status.Upgrade != nil; started == (rc.upgradeBlocked != nil) {
				t.Errorf("%s: started = %t, blocked = %v; want exactly one", version, started, rc.upgradeBlocked)
			}
		}
	}
}

// A version change waits for its snapshot, which needs a leader. An image change proceeds, because
// it may be the fix for the outage.
func TestUpgradeWithoutLeader(t *testing.T) {
	for version, image := range map[string]string{"2.7.3": "old", "2.7.2": "new"} {
		rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, version, "new")
		rc.cluster.Spec.Snapshots, rc.observed.raft = &v1alpha1.Snapshots{}, nil
		rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
		rc.expectUpgradeStep(t, "2.7.2", image, oldNodes)
		rc.tls.data = map[string][]byte{}
		rc.setRaftStatus(rc.observed, rc.tls, decide.Step{Converged: true})
		message := findCondition(rc.cluster.Status.Conditions, v1alpha1.ConditionRaftHealthy).Message
		if got, want := strings.Contains(message, "spec.snapshots"), image == "old"; got != want {
			t.Errorf("%s: message %q mentions spec.snapshots = %t, want %t", version, message, got, want)
		}
	}
}

// A version change is deferred until status.initialized is set and it can be validated as an
// upgrade.
func TestRecreatedClusterKeepsDeployedVersion(t *testing.T) {
	set := newUpgradeReconciliation(v1alpha1.RollingUpdate, "", "").observed.voters
	set.Name = "bao"
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.Version = "2.7.1"
	rc := newTestReconciliation(t, c, set, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0"}},
		&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "bao-0"},
			Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}})
	rc.stubToken()
	rc.cluster.Status.Initialized = false
	if err := errors.Join(rc.refreshWorkloads(t.Context()), rc.reconcileWorkloads(t.Context()),
		rc.client.Get(t.Context(), client.ObjectKeyFromObject(set), set)); err != nil {
		t.Fatal(err)
	}
	if got := set.Spec.Template.Annotations[render.AnnotationVersion]; got != "2.7.2" {
		t.Errorf("pod template version = %s, want 2.7.2", got)
	}
}

// The snapshot Job trusts only the Secret in spec.tls, so all pods must mount that Secret first.
func TestPreUpgradeSnapshotWaitsForTLSRollout(t *testing.T) {
	rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, "2.7.3", "new")
	name := rc.cluster.Name
	rc.cluster.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "backups"}
	rc.cluster.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: "external"}
	server := newTestReconciliation(t, rc.cluster)
	rc.Reconciler, rc.writer, rc.cluster.Name = server.Reconciler, server.writer, name
	for wantJobs, secret := range []string{"previous", "external"} {
		for _, pod := range rc.observed.pods {
			pod.Spec.Volumes = []corev1.Volume{{
				Name:         "tls",
				VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: secret}},
			}}
		}
		for range 2 {
			rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
		}
		jobs := &batchv1.JobList{}
		if err := rc.client.List(t.Context(), jobs); err != nil || len(jobs.Items) != wantJobs {
			t.Errorf("pods mount Secret %s: got %d Jobs (error: %v), want %d", secret, len(jobs.Items), err, wantJobs)
		}
	}
}

// Deleting the failed Job triggers a watch event, so polling is unnecessary.
func TestFailedSnapshotBlocksUpgradeWithoutPolling(t *testing.T) {
	rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, "2.7.3", "new")
	name := rc.cluster.Name
	rc.cluster.Spec.Snapshots = &v1alpha1.Snapshots{}
	rc.cluster.Status.Upgrade = &v1alpha1.UpgradeStatus{From: "2.7.2", To: "2.7.3", Voters: 3, Snapshot: "1"}
	rc.cluster.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret} // The empty Secret name matches the test pods.
	server := newTestReconciliation(t, rc.cluster, &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: name + "-snapshot-1"},
		Status: batchv1.JobStatus{Conditions: []batchv1.JobCondition{{
			Type:               batchv1.JobFailed,
			Status:             corev1.ConditionTrue,
			LastTransitionTime: metav1.Now(),
		}}}})
	rc.Reconciler, rc.writer, rc.cluster.Name, rc.requeueAfter = server.Reconciler, server.writer, name, resyncInterval
	rc.expectUpgradeStep(t, "2.7.2", "old", oldNodes)
	if rc.upgradeBlocked == nil || rc.requeueAfter != resyncInterval {
		t.Errorf("blocked = %v, requeueAfter = %s; want an error and %s", rc.upgradeBlocked, rc.requeueAfter, resyncInterval)
	}
}
