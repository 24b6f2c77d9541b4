package openbaocluster

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
)

func TestLastSnapshotIsVerifiedHourlyAndAfterRestart(t *testing.T) {
	for name, makeDue := range map[string]func(*backupFixture){
		"hourly":  func(f *backupFixture) { f.clock = f.clock.Add(backupVerifyInterval) },
		"restart": func(f *backupFixture) { f.clock = f.clock.Add(time.Minute); f.startedAt = f.clock },
	} {
		t.Run(name, func(t *testing.T) {
			f := newBackupFixture(t)
			version := f.setKeyVersion(1, "100")
			f.backUp(version)
			file := f.cluster.Status.LastSnapshot.File
			makeDue(f)
			f.reconcile()
			if args := f.expectRunningJobs(1)[0].Spec.Template.Spec.Containers[0].Args; !slices.Contains(args, file) {
				t.Fatalf("the Job has the arguments %q, want it to verify %s", args, file)
			}
			f.finishJob(snapshot.Result{File: file}, nil)
			f.reconcile()
			f.reconcile()
			f.expectRunningJobs(0)
			f.expectCondition(t, v1alpha1.ConditionSnapshotsReady, metav1.ConditionTrue, reasonSnapshotSucceeded)

			makeDue(f)
			f.reconcile()
			f.finishJob(snapshot.Result{}, snapshot.ErrNotFound)
			f.reconcile()
			f.expectVersions(1, 0)
			f.expectCondition(t, v1alpha1.ConditionSnapshotsReady, metav1.ConditionFalse, reasonSnapshotMissing, file)
			f.backUp(version)
			f.expectVersions(1, 1)
			f.expectCondition(t, v1alpha1.ConditionSnapshotsReady, metav1.ConditionTrue, reasonSnapshotSucceeded)
		})
	}
}

func TestOverdueSnapshotIsReportedAndTaken(t *testing.T) {
	f := newBackupFixture(t)
	f.cluster.Spec.Snapshots.Schedule = "*/10 * * * *"
	version := f.setKeyVersion(1, "100")
	f.backUp(version)
	f.clock = f.clock.Add(overdueDelay - time.Minute)
	f.reconcile()
	f.expectRunningJobs(0)
	f.expectCondition(t, v1alpha1.ConditionSnapshotsReady, metav1.ConditionTrue, reasonSnapshotSucceeded)

	f.clock = f.clock.Add(12 * time.Minute)
	f.reconcile()
	f.expectCondition(t, v1alpha1.ConditionSnapshotsReady, metav1.ConditionFalse, reasonSnapshotOverdue, "bao-snapshot")
	f.backUp(version)
	f.expectCondition(t, v1alpha1.ConditionSnapshotsReady, metav1.ConditionTrue, reasonSnapshotSucceeded)
}

// A pod on a lost Node never stops, so Kubernetes never marks its Job as Failed.
func TestScheduledJobOnLostNodeIsReportedAndDeleted(t *testing.T) {
	f := newBackupFixture(t)
	f.backUp(f.setKeyVersion(1, "100"))
	f.clock = f.clock.Add(time.Minute)
	job := render.SnapshotJob(f.cluster, "scheduled", "manager", f.audience())
	job.OwnerReferences = []metav1.OwnerReference{{APIVersion: "batch/v1", Kind: "CronJob", Name: "bao-snapshot", UID: "2", Controller: new(true)}}
	job.Status.Conditions = []batchv1.JobCondition{
		{Type: batchv1.JobFailureTarget, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(f.clock)},
	}
	must.Succeed(t, f.client.Create(t.Context(), job))
	f.reconcile()
	f.expectDegraded(reasonSnapshotFailed, job.Name)

	f.clock = f.clock.Add(2 * jobRetryDelay)
	must.Succeed(t, f.deleteLingeringJobs(t.Context()))
	if err := f.client.Get(t.Context(), client.ObjectKeyFromObject(job), job); !apierrors.IsNotFound(err) {
		t.Errorf("the Job still blocks the CronJob (error: %v)", err)
	}
}

func TestSidecarDoesNotHideSnapshot(t *testing.T) {
	for _, isNative := range []bool{true, false} {
		f := newBackupFixture(t)
		version := f.setKeyVersion(1, "100")
		f.reconcile()
		job, exitedAt := f.expectRunningJobs(1)[0], metav1.NewTime(f.clock.Add(time.Second))
		message, err := json.Marshal(f.newResult(version))
		must.Succeed(t, err)
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: job.Namespace, Name: "pod", Labels: map[string]string{batchv1.JobNameLabel: job.Name}}}
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
			Name:  render.RoleSnapshot,
			State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Message: string(message), FinishedAt: exitedAt}},
		}}
		sidecar := corev1.ContainerStatus{Name: "proxy"}
		if isNative { // The kubelet stops it after the Job's container.
			sidecar.State.Terminated = &corev1.ContainerStateTerminated{FinishedAt: metav1.NewTime(exitedAt.Add(time.Second))}
			pod.Status.InitContainerStatuses = append(pod.Status.InitContainerStatuses, sidecar)
			job.Status.Conditions = []batchv1.JobCondition{{Type: batchv1.JobComplete, Status: corev1.ConditionTrue, LastTransitionTime: exitedAt}}
		} else {
			sidecar.State.Running = &corev1.ContainerStateRunning{}
			pod.Status.ContainerStatuses = append(pod.Status.ContainerStatuses, sidecar)
			job.Status.Active = 1
		}
		must.Succeed(t, f.client.Create(t.Context(), pod))
		must.Succeed(t, f.client.Status().Update(t.Context(), &job))
		f.reconcile()
		f.expectVersions(1, 1)
	}
}

func TestDrillOfOlderBackupFails(t *testing.T) {
	f := newSealFixture(t)
	f.enableDrills()
	f.reconcileTwice()
	f.finishOnlyJob("0", "")
	f.reconcileTwice()
	f.expectCondition(t, v1alpha1.ConditionRestoreVerified, metav1.ConditionFalse, reasonDrillFailed, "the newest one is 0")
	if findSnapshotGap(f.cluster, f.now()) == nil {
		t.Error("the missing snapshot still counts as a backup")
	}
}

func TestOverdueDrillIsReported(t *testing.T) {
	f := newSealFixture(t)
	f.enableDrills()
	f.reconcileTwice()
	f.finishOnlyJob("1", "")
	f.reconcileTwice()
	f.cluster.Status.KMSKeys = []v1alpha1.KMSKeyStatus{{BackupPendingSince: new(metav1.Now())}}
	f.advanceClock(time.Hour + overdueDelay + time.Minute)
	f.reconcileTwice()
	f.expectRunningJobs(0)
	f.expectCondition(t, v1alpha1.ConditionRestoreVerified, metav1.ConditionFalse, reasonDrillOverdue)
}
