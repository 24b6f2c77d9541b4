package openbaocluster

import (
	"cmp"
	"context"
	"fmt"

	"github.com/openbao/openbao/api/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

// OpenBao accepts a snapshot only after initialization, so a restore starts with a temporary
// cluster. Only that cluster has the restore role and policy. The backup replaces them, so a
// restore Job cannot overwrite a cluster that holds data.
const (
	restorePolicyName = "baokms-restore"
	restorePolicy     = `path "sys/storage/raft/snapshot" {
  capabilities = ["update"]
}
`
)

// annotationRestoring marks the PVC of pod 0 until its restore is complete, so that a re-created
// OpenBaoCluster does not mistake the temporary cluster for existing data.
const annotationRestoring = "kms.baokms.io/restoring"

// isRestoring reports whether the cluster is being initialized from a backup.
func (in *initializer) isRestoring() bool {
	return in.phase == initNewCluster && in.cluster.Spec.Init.Restore != nil
}

// checkInterruptedRestore blocks a cluster whose volume holds a restore that cannot be resumed.
func (p *initPlanner) checkInterruptedRestore(isInitializing bool) *initWait {
	c := p.cluster
	name := render.PVCName(render.PodName(c, 0))
	pvc := p.observed.pvcs[name]
	started := pvc != nil && pvc.Annotations[annotationRestoring] != "" || isInitializing && c.Status.Restore != nil
	if !started || isInitializing && c.Spec.Init.Restore != nil {
		return nil
	}
	return newInitWait(reasonRestoreFailed,
		"PVC %s contains an incomplete restore. If spec.init.restore was removed, set it again. Otherwise, delete this "+
			"OpenBaoCluster, the PVC and its PersistentVolume, then re-create the OpenBaoCluster. See docs/openbao/restore.md.", name)
}

// reconcileBackupCheck runs the Job that looks for existing backups before a cluster is
// initialized. It returns nil only if snapshots are disabled or the Job succeeded.
func (p *initPlanner) reconcileBackupCheck(ctx context.Context) (*initWait, error) {
	c := p.cluster
	if c.Spec.Snapshots == nil {
		return nil, nil
	}
	if wait, err := p.checkReleasedSnapshotVolume(ctx); wait != nil || err != nil {
		return wait, err
	}
	image, err := p.managerImage(ctx)
	if err != nil {
		return nil, err
	}
	if err := p.retainSnapshotVolume(ctx); err != nil {
		return nil, err
	}
	if err := p.writer.Apply(ctx, render.SnapshotServiceAccount(c)); err != nil {
		return nil, err
	}
	job, err := p.ensureRetriedJob(ctx, render.BackupCheckJob(c, image), "")
	if err != nil {
		return nil, err
	}
	_, wait, err := p.evaluateInitJob(ctx, job, initJobMessages{
		running:       newInitWait(reasonCheckingBackups, "Job %s is checking the backups in %s.", job.Name, render.SnapshotLocation(c)),
		failureReason: reasonBackupCheckFailed,
		remedy:        "Check the spec and the Job's events",
	})
	return wait, err
}

// reportInitBlocker reports an unmet prerequisite. Existing backups take precedence over a missing
// Secret, because a restore needs the original seal key and no admin CA.
func (p *initPlanner) reportInitBlocker(ctx context.Context, blocker *initWait) error {
	var backups *initWait
	var err error
	if blocker.reason == reasonSecretMissing && len(p.observed.pvcs) == 0 {
		backups, err = p.reconcileBackupCheck(ctx)
	}
	p.resetInitCondition(cmp.Or(backups, blocker))
	return err
}

// checkReleasedSnapshotVolume blocks an empty cluster if the snapshot PVC was re-created, for
// example with its namespace. The new PVC would hide the backups on the previous volume.
func (p *initPlanner) checkReleasedSnapshotVolume(ctx context.Context) (*initWait, error) {
	c, volumes := p.cluster, &corev1.PersistentVolumeList{}
	if c.Spec.Snapshots.ClaimName == "" || c.Spec.Init.Restore != nil {
		return nil, nil
	}
	if err := p.apiReader.List(ctx, volumes); err != nil {
		return nil, fmt.Errorf("listing PersistentVolumes: %w", err)
	}
	for _, volume := range volumes.Items {
		ref := volume.Spec.ClaimRef
		if volume.Status.Phase == corev1.VolumeReleased && ref != nil && ref.Namespace == c.Namespace && ref.Name == c.Spec.Snapshots.ClaimName {
			return newInitWait(reasonBackupsExist,
				"Released PersistentVolume %s may contain backups. Bind PVC %s to it, or use a different "+
					"spec.snapshots.claimName to ignore it. See docs/openbao/restore.md.", volume.Name, ref.Name), nil
		}
	}
	return nil, nil
}

// initJobMessages describes a Job in the Initialized condition.
type initJobMessages struct {
	running *initWait
	// failureReason and remedy apply to errors that explainReport does not recognize.
	failureReason, remedy string
}

// evaluateInitJob returns the result of a successful Job, and otherwise the reason to wait.
func (sc *clusterScope) evaluateInitJob(ctx context.Context, job *batchv1.Job, m initJobMessages) (snapshot.Result, *initWait, error) {
	finishedAt, succeeded := jobResult(job)
	if finishedAt.IsZero() {
		wait, err := sc.describeUnfinishedJob(ctx, job, m)
		return snapshot.Result{}, wait, err
	}
	report, err := sc.readJobReport(ctx, job)
	if err != nil || succeeded {
		return report.Result, nil, err
	}
	reason, remedy := explainReport(report, m.failureReason, m.remedy)
	return snapshot.Result{}, newInitWait(reason, "Initialization is blocked (Job %s): %s. %s. See docs/openbao/restore.md.",
		job.Name, formatMessage(report.Error), remedy), nil
}

func (sc *clusterScope) describeUnfinishedJob(ctx context.Context, job *batchv1.Job, m initJobMessages) (*initWait, error) {
	if detail, err := sc.diagnoseJobStart(ctx, job); detail != "" || err != nil {
		return newInitWait(m.failureReason, "Job %s cannot start: %s.", job.Name, detail), err
	}
	// Keep reporting a failure during its retry, so that the Degraded alert does not reset.
	previous := findCondition(sc.cluster.Status.Conditions, v1alpha1.ConditionInitialized)
	if requiresIntervention[previous.Reason] && previous.ObservedGeneration == sc.cluster.Generation {
		return &initWait{reason: previous.Reason, message: previous.Message}, nil
	}
	return m.running, nil
}

// reconcileRestorePod marks the volume of a restore and restarts the pod that received the backup,
// which keeps the temporary cluster's keys in memory. It reports whether the restore must wait.
func (in *initializer) reconcileRestorePod(ctx context.Context, name string) (bool, error) {
	status := &in.cluster.Status
	if status.Restore == nil {
		status.Restore = &v1alpha1.RestoreStatus{}
	}
	pod, pvc := in.observed.pods[name], in.observed.pvcs[render.PVCName(name)]
	switch {
	case pod == nil || pvc == nil:
		in.markInitializing("Waiting for pod %s and its volume%s.", name, in.observed.podProblemSuffix())
		return true, nil
	case pvc.Annotations[annotationRestoring] == "":
		return true, in.writer.Annotate(ctx, pvc, annotationRestoring, "true")
	case status.Restore.PodUID == string(pod.UID):
		in.markFalse(v1alpha1.ConditionInitialized, reasonRestoring, "Restarting %s with the restored data.", name)
		return true, in.writer.Delete(ctx, pod)
	}
	return false, nil
}

// reconcileRestore restores the backup and the TLS CA on an unsealed pod. It completes
// initialization once a different pod reports the backup's cluster ID.
func (in *initializer) reconcileRestore(ctx context.Context, pod string, health *api.HealthResponse) error {
	c, pvc := in.cluster, in.observed.pvcs[render.PVCName(pod)]
	isRestored := health.ClusterID == c.Spec.Init.Restore.ClusterID
	if isRestored && c.Status.Restore.PodUID != "" {
		if err := in.writer.Annotate(ctx, pvc, annotationRestoring, nil); err != nil {
			return err
		}
		return in.completeInitialization(ctx, health)
	}
	result, wait, err := in.reconcileRestoreJob(ctx, pvc)
	switch {
	case err != nil:
		return err
	case wait != nil:
		in.resetInitCondition(wait)
		return nil
	case !isRestored:
		in.markFalse(v1alpha1.ConditionInitialized, reasonRestoring, "Waiting for %s to report the restored cluster ID.", pod)
		return nil
	}
	switch err := in.restoreCA(ctx, pod); {
	case isUnauthorized(err):
		in.markFalse(v1alpha1.ConditionInitialized, reasonControllerUnauthorized,
			"The backup was restored, but the controller cannot read its TLS CA: %s. The OpenBaoCluster must have "+
				"its original name and namespace; see docs/openbao/restore.md.", formatError(err))
	case err != nil:
		in.markFalse(v1alpha1.ConditionInitialized, reasonRestoring, "Restoring the TLS CA: %s.", formatError(err))
	default:
		c.Status.Restore = &v1alpha1.RestoreStatus{File: result.File, PodUID: string(in.observed.pods[pod].UID)}
	}
	return nil
}

// reconcileRestoreJob runs one restore for each volume.
func (in *initializer) reconcileRestoreJob(ctx context.Context, pvc *corev1.PersistentVolumeClaim) (snapshot.Result, *initWait, error) {
	c := in.cluster
	image, err := in.managerImage(ctx)
	if err != nil {
		return snapshot.Result{}, nil, err
	}
	job, err := in.ensureRetriedJob(ctx, render.RestoreJob(c, image, in.audience()), string(pvc.UID))
	if err != nil {
		return snapshot.Result{}, nil, err
	}
	return in.evaluateInitJob(ctx, job, initJobMessages{
		running:       newInitWait(reasonRestoring, "Job %s is restoring cluster %s.", job.Name, c.Spec.Init.Restore.ClusterID),
		failureReason: reasonRestoreFailed,
		remedy: fmt.Sprintf("If spec.seal does not match the backup, correct it and run `kubectl -n %s annotate pvc %s %s=yes`",
			c.Namespace, pvc.Name, AnnotationReplace),
	})
}
