package openbaocluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
)

// newRestoreFixture is like newBackupFixture, but the cluster is not initialized.
func newRestoreFixture(t *testing.T, objects ...client.Object) *backupFixture {
	f := newBackupFixture(t, objects...)
	f.cluster.Status = v1alpha1.OpenBaoClusterStatus{}
	f.resetObserved()
	must.Succeed(f.t, f.client.Update(t.Context(), f.cluster))
	must.Succeed(f.t, f.refreshWorkloads(t.Context()))
	return f
}

func (f *backupFixture) expectInitBlocked(reason string) {
	f.t.Helper()
	if desired, err := f.reconcileInitPlan(f.t.Context()); desired != nil || err != nil || f.initPhase != initInactive {
		f.t.Errorf("initialization is not blocked (error: %v)", err)
	}
	f.expectCondition(f.t, v1alpha1.ConditionInitialized, metav1.ConditionFalse, reason)
}

func TestInitializationRequiresSuccessfulBackupCheck(t *testing.T) {
	for reason, err := range map[string]error{
		reasonBackupsExist:      snapshot.ErrBackupsExist,
		reasonStoreUnavailable:  snapshot.ErrStoreUnavailable,
		reasonStoreAccessDenied: snapshot.ErrStoreAccessDenied,
		reasonBackupCorrupt:     snapshot.ErrCorrupt,
		reasonBackupsDiverged:   snapshot.ErrDiverged,
		reasonSealKeyMissing:    snapshot.ErrSealKeyMissing,
		reasonBackupNotFound:    snapshot.ErrNotFound,
		reasonBackupCheckFailed: errors.New("unexpected"),
	} {
		t.Run(reason, func(t *testing.T) {
			f := newRestoreFixture(t)
			f.expectInitBlocked(reasonCheckingBackups)
			f.finishJob(snapshot.Result{}, err)
			f.expectInitBlocked(reason)
			f.expectDegraded(reason, err.Error())

			f.clock = f.clock.Add(jobRetryDelay + time.Second)
			f.expectInitBlocked(reason) // This deletes the Job.
			f.expectInitBlocked(reason)
			f.finishJob(snapshot.Result{}, nil)
			desired, err := f.reconcileInitPlan(t.Context())
			if err != nil || desired == nil {
				t.Fatalf("initialization is still blocked (error: %v)", err)
			}
			if strings.Contains(desired.InitConfig, restorePolicyName) {
				t.Error("a permanent cluster has the restore role")
			}
		})
	}
}

func TestReleasedSnapshotVolumeBlocksInitialization(t *testing.T) {
	f := newRestoreFixture(t)
	must.Succeed(f.t, f.client.Create(t.Context(), &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: "v"},
		Spec:       corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{Namespace: "keys", Name: "backups"}},
		Status:     corev1.PersistentVolumeStatus{Phase: corev1.VolumeReleased},
	}))
	f.expectInitBlocked(reasonBackupsExist)
}

func TestIncompleteRestoreIsNotAdopted(t *testing.T) {
	newPVC := func() client.Object {
		return &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0", Annotations: map[string]string{annotationRestoring: "true"}},
		}
	}
	t.Run("re-created OpenBaoCluster", func(t *testing.T) {
		f := newRestoreFixture(t, newPVC())
		f.cluster.Spec.Init.Restore = &v1alpha1.Restore{ClusterID: backupClusterID}
		f.expectInitBlocked(reasonRestoreFailed)
	})
	t.Run("removed setting", func(t *testing.T) {
		marker := metav1.ObjectMeta{Name: "bao-initialize", Annotations: map[string]string{render.AnnotationInitMarker: "1"}}
		newRestoreFixture(t, newPVC(), &corev1.ConfigMap{ObjectMeta: marker}).expectInitBlocked(reasonRestoreFailed)
	})
}

// startFirstPod creates pod bao-0, which reports the given cluster ID.
func (f *backupFixture) startFirstPod(uid types.UID, clusterID string) {
	f.t.Helper()
	pod := metav1.ObjectMeta{Namespace: "keys", Name: "bao-0", UID: uid, Labels: render.Labels(f.cluster)}
	must.Succeed(f.t, f.client.Create(f.t.Context(), &corev1.Pod{ObjectMeta: pod}))
	f.setClusterID(clusterID)
}

func (f *backupFixture) setClusterID(clusterID string) {
	f.responses.Store("sys/health", `{"initialized":true,"cluster_id":"`+clusterID+`"}`)
}

// expectInitState repeats the initialization step until it must have settled.
func (f *backupFixture) expectInitState(pods int, initialized bool) {
	f.t.Helper()
	for i := 0; i < 4 && !f.cluster.Status.Initialized; i++ {
		must.Succeed(f.t, f.refreshWorkloads(f.t.Context()))
		must.Succeed(f.t, f.initializer().reconcile(f.t.Context()))
	}
	if len(f.observed.pods) != pods || f.cluster.Status.Initialized != initialized {
		f.t.Fatalf("got %d pods and status %+v, want %d pods and initialized = %t", len(f.observed.pods), f.cluster.Status, pods, initialized)
	}
}

func TestRestoreRestartsPodOnceAfterLoadingBackup(t *testing.T) {
	for wantCA, secretClusterID := range map[string]string{"saved": "", "current": backupClusterID} {
		t.Run(wantCA+" CA", func(t *testing.T) {
			f := newRestoreFixture(t, newCurrentCASecret(secretClusterID),
				&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0"}})
			f.cluster.Spec.Init.Restore, f.initPhase = &v1alpha1.Restore{ClusterID: backupClusterID}, initNewCluster
			f.startFirstPod("first", "temporary")
			f.expectInitState(1, false)
			f.finishJob(snapshot.Result{File: "backup"}, nil)
			f.expectInitState(1, false)

			f.setClusterID(backupClusterID)
			f.setSavedCA("saved")
			f.expectInitState(0, false)
			f.expectCASecret(wantCA)

			f.startFirstPod("second", backupClusterID)
			f.expectInitState(1, true)
			must.Succeed(f.t, f.refreshWorkloads(t.Context()))
			if wait := f.initPlanner().checkInterruptedRestore(false); wait != nil {
				t.Errorf("the restored volume cannot be reused: %s", wait.message)
			}
		})
	}
}

func TestRestoreSettingDoesNotAffectExistingData(t *testing.T) {
	f := newRestoreFixture(t, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data-bao-0"}})
	f.cluster.Spec.Init.Restore = &v1alpha1.Restore{ClusterID: backupClusterID}
	f.startFirstPod("first", "existing")
	for range 2 { // The second iteration has an initialized cluster.
		if desired, err := f.reconcileInitPlan(t.Context()); err != nil || desired == nil || desired.InitConfig != render.EmptyInitConfig {
			t.Fatalf("reconcileInitPlan() = %+v, %v; want to start from the existing data", desired, err)
		}
		f.expectInitState(1, true)
		f.expectRunningJobs(0)
	}
}
