package openbaocluster

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/openbao/openbao/api/v2"
	appsv1 "k8s.io/api/apps/v1"
	authenticationv1 "k8s.io/api/authentication/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/cache/informertest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/apply"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// newTestReconciliation returns a reconciliation of c as the initialized cluster keys/bao, backed
// by a fake client. It adds the cluster's namespace and labels to objects and stores them too.
func newTestReconciliation(t *testing.T, c *v1alpha1.OpenBaoCluster, objects ...client.Object) *testReconciliation {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := errors.Join(clientgoscheme.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	c.Namespace, c.Name, c.UID, c.Status.Initialized = "keys", "bao", "1", true
	for _, o := range objects {
		o.SetNamespace(c.Namespace)
		o.SetLabels(render.Labels(c))
	}
	server := fake.NewClientBuilder().WithScheme(scheme).WithObjects(append(objects, c)...).Build()
	rc := newOfflineReconciliation(c)
	rc.client, rc.apiReader, rc.writer.Client, rc.writer.APIReader = server, server, server, server
	rc.reports = &informertest.FakeInformers{Scheme: scheme}
	rc.managerImage = func(context.Context) (string, error) { return "bao-kms-manager", nil }
	rc.refreshCluster(t)
	return rc
}

// stubToken fills the token cache, so that the test needs no TokenRequest.
func (rc *testReconciliation) stubToken() {
	rc.tokenSource.account.Name = "controller"
	rc.tokenSource.tokens = map[string]authenticationv1.TokenRequestStatus{rc.audience(): {
		Token:               ".eyJpc3MiOiJ4In0.",
		ExpirationTimestamp: metav1.NewTime(time.Now().Add(time.Hour)),
	}}
}

// refreshCluster reloads the cluster from the fake client and keeps the in-memory status.
func (rc *testReconciliation) refreshCluster(t *testing.T) {
	t.Helper()
	status := rc.cluster.Status
	if err := rc.client.Get(t.Context(), client.ObjectKeyFromObject(rc.cluster), rc.cluster); err != nil {
		t.Fatal(err)
	}
	rc.cluster.Status = status
}

// The second request uses the same annotation value as the first.
func TestEachSnapshotRequestCreatesOneJob(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "backups"}
	rc, jobs := newTestReconciliation(t, c), &batchv1.JobList{}
	for request := range 2 {
		if err := rc.writer.Annotate(t.Context(), rc.cluster, annotationSnapshot, "now"); err != nil {
			t.Fatal(err)
		}
		rc.refreshCluster(t)
		stale := rc.cluster.DeepCopy()
		for range 2 { // The second reconciliation reads a stale object that still has the annotation.
			if err := rc.backups().reconcileSnapshots(t.Context()); err != nil && !apierrors.IsConflict(err) {
				t.Fatal(err)
			}
			rc.cluster = stale
		}
		rc.refreshCluster(t)
		if err := rc.client.List(t.Context(), jobs); err != nil || len(jobs.Items) != request+1 {
			t.Errorf("got %d Jobs (error: %v), want %d", len(jobs.Items), err, request+1)
		}
	}
}

// The cause is reported long before the Job reaches its one-hour deadline.
func TestSnapshotJobThatCannotStartIsReported(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "misspelled"}
	rc := newTestReconciliation(t, c)
	job := render.SnapshotJob(c, "1", "manager", rc.audience())
	job.CreationTimestamp = metav1.NewTime(time.Now().Add(-time.Minute))
	if err := rc.client.Create(t.Context(), job); err != nil {
		t.Fatal(err)
	}
	const pvcMissing = `persistentvolumeclaim "misspelled" not found.`
	for _, step := range []struct {
		schedulerMessage string
		status           metav1.ConditionStatus
		reason           string
		details          []string
	}{
		{"", metav1.ConditionUnknown, reasonNoSnapshot, nil}, // podStartTimeout has not elapsed yet.
		{"", metav1.ConditionFalse, reasonSnapshotFailed, []string{job.Name, "no pod"}},
		{pvcMissing, metav1.ConditionFalse, reasonSnapshotFailed, []string{job.Name, "x: " + pvcMissing}},
	} {
		if step.schedulerMessage != "" {
			if err := rc.client.Create(t.Context(), &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
				Namespace: "keys",
				Name:      "x",
				Labels:    map[string]string{batchv1.JobNameLabel: job.Name},
			},
				Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{
					Type:    corev1.PodScheduled,
					Status:  corev1.ConditionFalse,
					Message: step.schedulerMessage,
				}}}}); err != nil {
				t.Fatal(err)
			}
		}
		if err := rc.backups().reconcileSnapshotStatus(t.Context()); err != nil {
			t.Fatal(err)
		}
		rc.expectCondition(t, v1alpha1.ConditionSnapshotsReady, step.status, step.reason, step.details...)
		rc.now = func() time.Time { return time.Now().Add(podStartTimeout) }
	}
}

func TestFutureTimestampDoesNotDelayPolicyVerification(t *testing.T) {
	for ahead, want := range map[time.Duration]bool{0: false, 24 * time.Hour: true} {
		c := &v1alpha1.OpenBaoCluster{Spec: v1alpha1.OpenBaoClusterSpec{ReconcilePolicies: true}}
		rc := newTestReconciliation(t, c)
		rc.recordOpenBaoWrites(t, respondWith(`{"data":{"policy":""}}`))
		rc.observed.raft = &api.AutopilotState{Leader: "bao-0"}
		c.Status.Policies = &v1alpha1.PoliciesStatus{
			Revision:     digest(renderApprovalPolicy(rc.managedPolicies())),
			LastVerified: new(metav1.NewTime(time.Now().Add(ahead))),
		}
		rc.policies().reconcile(t.Context())
		if got := findCondition(c.Status.Conditions, v1alpha1.ConditionPoliciesReady).Status != ""; got != want {
			t.Errorf("lastVerified %s ahead: verification attempted = %t, want %t", ahead, got, want)
		}
	}
}

// A re-created OpenBaoCluster reuses its volumes even if the admin CA Secret has been deleted.
func TestAdminCAIsRequiredOnlyWithoutVolumes(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.Init.AdminCASecretName = "missing"
	rc := newTestReconciliation(t, c)
	for _, pvcs := range []map[string]*corev1.PersistentVolumeClaim{nil, {"data-bao-0": {}}} {
		rc.observed.pvcs = pvcs
		if blocker, err := rc.initPlanner().checkPrerequisites(t.Context()); err != nil || (blocker == nil) != (pvcs != nil) {
			t.Errorf("%d PVCs: checkPrerequisites() = %+v, %v; want a blocker only without PVCs", len(pvcs), blocker, err)
		}
	}
}

func TestSealKeyAndAdminCACanShareSecret(t *testing.T) {
	caSecret, _ := issueCertificate(t)
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.Init.AdminCASecretName, c.Spec.Seal.Static = "shared", &v1alpha1.StaticSeal{SecretName: "shared", Key: "2026"}
	rc := newTestReconciliation(t, c, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "shared"},
		Data:       map[string][]byte{certs.CA: caSecret[certs.Cert], "2026": make([]byte, 32)},
	})
	if blocker, err := rc.initPlanner().checkPrerequisites(t.Context()); err != nil || blocker != nil {
		t.Errorf("checkPrerequisites() = %+v, %v; want nil, nil", blocker, err)
	}
}

// A pending PVC may already name a PV, but must not be annotated as retained before it is bound.
func TestVolumeIsRetainedOnceBound(t *testing.T) {
	pvc := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0", UID: "2"},
		Spec:       corev1.PersistentVolumeClaimSpec{VolumeName: "v"},
	}
	volume := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "v"}, Spec: corev1.PersistentVolumeSpec{
		ClaimRef: &corev1.ObjectReference{Name: pvc.Name}, PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete}}
	rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}, pvc)
	if err := rc.client.Create(t.Context(), volume); err != nil {
		t.Fatal(err)
	}
	for _, phase := range []corev1.PersistentVolumeClaimPhase{corev1.ClaimPending, corev1.ClaimBound} {
		if err := rc.client.Get(t.Context(), client.ObjectKeyFromObject(pvc), pvc); err != nil {
			t.Fatal(err)
		}
		pvc.Status.Phase = phase
		rc.observed.pvcs = map[string]*corev1.PersistentVolumeClaim{pvc.Name: pvc}
		if err := rc.reconcileStorage(t.Context(), rc.observed.workloadState); err != nil {
			t.Fatal(err)
		}
		volume.Spec.ClaimRef.UID = pvc.UID
		if phase == corev1.ClaimPending {
			if err := rc.client.Update(t.Context(), volume); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := rc.client.Get(t.Context(), client.ObjectKeyFromObject(volume), volume); err != nil ||
		volume.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain {
		t.Errorf("reclaim policy = %s (error: %v), want Retain", volume.Spec.PersistentVolumeReclaimPolicy, err)
	}
}

// The second PVC simulates a restore from backup: its annotation names a different PV.
func TestResizeFailureDoesNotBlockVolumeRetention(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.Storage.Size = resource.MustParse("2Gi")
	resizeFailed := corev1.PersistentVolumeClaimStatus{
		Phase: corev1.ClaimBound,
		Conditions: []corev1.PersistentVolumeClaimCondition{{
			Type:    corev1.PersistentVolumeClaimNodeResizeError,
			Status:  corev1.ConditionTrue,
			Message: "full",
		}},
	}
	original := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0", Annotations: map[string]string{annotationRetained: "a"}},
		Spec:       corev1.PersistentVolumeClaimSpec{VolumeName: "a"},
		Status:     resizeFailed,
	}
	restored := original.DeepCopy()
	restored.Name, restored.Spec.VolumeName = "data-bao-1", "b"
	rc := newTestReconciliation(t, c, original, restored)
	if err := errors.Join(rc.refreshWorkloads(t.Context()), rc.reconcileStorage(t.Context(), rc.observed.workloadState)); err != nil {
		t.Fatal(err)
	}
	if err := rc.client.Get(t.Context(), client.ObjectKeyFromObject(restored), restored); err != nil ||
		restored.Annotations[annotationRetained] != "b" {
		t.Errorf("the volume of PVC %s was not retained (error: %v)", restored.Name, err)
	}
}

func TestObserveIgnoresUnrelatedObjectsWithClusterLabel(t *testing.T) {
	rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{},
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "bao-snapshots"}},
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "mine"}},
		&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "debug"}})
	if err := rc.refreshWorkloads(t.Context()); err != nil {
		t.Fatal(err)
	}
	if len(rc.observed.pvcs)+len(rc.observed.pods) > 0 {
		t.Errorf("observed PVCs %v and pods %v, want none", rc.observed.pvcs, rc.observed.pods)
	}
}

// The controller crashed after deleting the PVC but before deleting the pod.
func TestInterruptedVolumeReplacementResumes(t *testing.T) {
	for name, deletedAt := range map[string]*metav1.Time{
		"running pod":           nil,
		"pod stuck terminating": new(metav1.NewTime(time.Now().Add(-time.Hour))),
	} {
		rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{})
		rc.cluster.Spec.Replicas = 2
		rc.observed.raft = &api.AutopilotState{
			Leader:  "bao-0",
			Voters:  []string{"bao-0"},
			Servers: map[string]*api.AutopilotServer{"bao-0": {Healthy: true}},
		}
		rc.observed.voters = &appsv1.StatefulSet{Spec: appsv1.StatefulSetSpec{Replicas: new(int32(2))}}
		readyStatus := corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}
		rc.observed.pods = map[string]*corev1.Pod{
			"bao-0": {Status: readyStatus},
			"bao-1": {ObjectMeta: metav1.ObjectMeta{DeletionTimestamp: deletedAt}, Status: readyStatus},
		}
		rc.observed.pvcs = map[string]*corev1.PersistentVolumeClaim{"data-bao-0": {},
			"data-bao-1": {ObjectMeta: metav1.ObjectMeta{Name: "data-bao-1",
				DeletionTimestamp: new(metav1.Now()), Annotations: map[string]string{AnnotationReplace: "yes"}}}}
		if got := decide.Next(rc.observed.membershipState(rc.revisions, rc.restartsBlocked)); got.Action != decide.DeleteVolume || got.Ordinal != 1 {
			t.Errorf("%s: step = %+v, want DeleteVolume for node 1", name, got)
		}
	}
}

func TestSwitchToRetainDuringDeletionKeepsVolumes(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Finalizers: []string{finalizer}, DeletionTimestamp: new(metav1.Now())}}
	c.Spec.DeletionPolicy = v1alpha1.DeletionRetain
	rc, pvcs := newTestReconciliation(t, c, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0"}}),
		&corev1.PersistentVolumeClaimList{}
	if _, err := rc.reconcileDelete(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := rc.client.List(t.Context(), pvcs); err != nil || len(pvcs.Items) != 1 {
		t.Errorf("got %d PVCs (error: %v), want 1", len(pvcs.Items), err)
	}
	if err := rc.client.Get(t.Context(), client.ObjectKeyFromObject(c), c); !apierrors.IsNotFound(err) {
		t.Errorf("getting the OpenBaoCluster returned %v, want NotFound", err)
	}
}

// With --cascade=orphan, the garbage collector removes the owner references. Restoring them would
// delete the dependents with the owner.
func TestOrphanDeletionDoesNotRestoreOwnerReferences(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{
		Finalizers:        []string{metav1.FinalizerOrphanDependents},
		DeletionTimestamp: new(metav1.Now()),
	}}
	config := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "bao-config"}}
	rc := newTestReconciliation(t, c, config, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0"}})
	rc.stubToken()
	_, reconcileErr := rc.Reconcile(t.Context(), reconcile.Request{NamespacedName: client.ObjectKeyFromObject(c)})
	if err := rc.client.Get(t.Context(), client.ObjectKeyFromObject(config), config); err != nil || len(config.OwnerReferences) > 0 {
		t.Errorf("owner references = %v (errors: %v, %v), want none", config.OwnerReferences, err, reconcileErr)
	}
}

// The API server rejects new finalizers on a terminating object, which would make every
// reconciliation fail while the cluster is still in use.
func TestFinalizerIsNotAddedDuringDeletion(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{
		Finalizers:        []string{"example.net/keep"},
		DeletionTimestamp: new(metav1.Now()),
	}}
	rc := newTestReconciliation(t, c)
	if err := rc.reconcileFinalizer(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	if rc.refreshCluster(t); len(c.Finalizers) != 1 {
		t.Errorf("finalizers = %q, want only example.net/keep", c.Finalizers)
	}
}

func TestOwnershipConflictKeepsInitializedClusterAvailable(t *testing.T) {
	pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0"}}
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "bao-0"}}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}, pvc, pod)
	if err := rc.client.Create(t.Context(), &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "keys", Name: "bao"}}); err != nil {
		t.Fatal(err)
	}
	rc.stubToken()
	rc.observed.pvcs = map[string]*corev1.PersistentVolumeClaim{pvc.Name: pvc}
	rc.observed.pods = map[string]*corev1.Pod{pod.Name: pod}
	rc.serveOpenBao(t, respondWith(`{"data":{"leader":"bao-0"}}`))
	err := rc.reconcileWorkloads(t.Context())
	if _, ok := errors.AsType[*apply.OwnershipError](err); !ok {
		t.Errorf("reconcileWorkloads() = %v, want an ownership error", err)
	}
	rc.summarizeStatus(err)
	rc.expectCondition(t, v1alpha1.ConditionAvailable, metav1.ConditionTrue, reasonHasLeader, "bao-0")
	rc.expectCondition(t, v1alpha1.ConditionDegraded, metav1.ConditionTrue, reasonFailed, "Service bao")
}

// Raft reports a stopped node as healthy until lastContactThreshold elapses. Before that, the
// health of its replacement is unknown.
func TestRestartWaitsForLastContactThreshold(t *testing.T) {
	for threshold, want := range map[time.Duration]decide.Action{10 * time.Second: decide.Restart, time.Minute: decide.NoAction} {
		rc := newUpgradeReconciliation(v1alpha1.RollingUpdate, "2.7.2", "old")
		rc.cluster.Spec.Autopilot.LastContactThreshold.Duration = threshold
		for name := range rc.observed.pods {
			rc.observed.pods[name] = &corev1.Pod{Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{
				Type:               corev1.PodReady,
				Status:             corev1.ConditionTrue,
				LastTransitionTime: metav1.NewTime(time.Now().Add(-30 * time.Second)),
			}}}}
			rc.observed.raft.Voters = append(rc.observed.raft.Voters, name)
		}
		if got := decide.Next(rc.observed.membershipState(rc.revisions, rc.restartsBlocked)); got.Action != want {
			t.Errorf("threshold %s: step = %+v, want action %q", threshold, got, want)
		}
	}
}

func TestLookupManagerImageSkipsInjectedSidecar(t *testing.T) {
	name, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for want, containers := range map[string][]corev1.Container{
		"manager": {{Name: "proxy", Image: "sidecar"}, {Name: "controller", Image: "manager"}},
		"renamed": {{Name: "x", Image: "renamed"}},
	} {
		server := fake.NewClientBuilder().WithIndex(&corev1.Pod{}, "metadata.name",
			func(o client.Object) []string { return []string{o.GetName()} }).
			WithObjects(&corev1.Pod{
				ObjectMeta: metav1.ObjectMeta{Namespace: "keys", Name: name},
				Spec:       corev1.PodSpec{Containers: containers},
			}).Build()
		if got, err := lookupManagerImage(t.Context(), server, Options{Namespaces: []string{"keys"}}); err != nil || got != want {
			t.Errorf("lookupManagerImage() = %s, %v; want %s", got, err, want)
		}
	}
}
