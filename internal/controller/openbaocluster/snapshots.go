package openbaocluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

// annotationSnapshot on an OpenBaoCluster requests an immediate snapshot. The controller removes it
// after creating the Job.
const annotationSnapshot = "kms.baokms.io/snapshot"

// reconcileBackups reports the state of the snapshots and KMS keys, and takes a snapshot if the last
// one lacks a key version or the TLS CA. For a paused cluster, it only reports the state.
func (rc *reconciliation) reconcileBackups(ctx context.Context) error {
	snapshotErr := rc.reconcileSnapshots(ctx)
	if rc.observed.raft == nil || rc.observed.verifyIdentity(rc.observed.raft.Leader) != nil {
		return snapshotErr // The Available condition reports the missing leader.
	}
	leader, err := rc.connector().newLeaderClient(ctx, rc.observed)
	if err != nil {
		return errors.Join(snapshotErr, err)
	}
	pending := rc.reconcileKMSKeys(ctx, leader)
	if rc.cluster.Spec.Paused {
		return snapshotErr
	}
	caSavedAt, caErr := rc.reconcileCABackup(ctx, leader)
	last := rc.cluster.Status.LastSnapshot
	isOutdated := last == nil || len(pending) > 0 || !last.Time.After(caSavedAt)
	if rc.cluster.Spec.Snapshots != nil && isOutdated && rc.observed.hasReadyVoter() { // The Job connects through the Service.
		err = rc.reconcileAutomaticSnapshot(ctx, pending, caSavedAt)
	}
	return errors.Join(snapshotErr, caErr, err)
}

// reconcileAutomaticSnapshot runs a Job that backs up the pending key versions and the CA.
func (rc *reconciliation) reconcileAutomaticSnapshot(ctx context.Context, pending []string, caSavedAt time.Time) error {
	job, err := rc.ensureRetriedSnapshotJob(ctx, fmt.Sprint(rc.cluster.Status.ClusterID, pending, caSavedAt.Unix()))
	if err != nil {
		return err
	}
	// A successful Job leaves a key pending if it could not read the key or its report was lost. Each
	// retry stores another snapshot, so the delay doubles.
	finishedAt, succeeded := jobResult(job)
	for _, key := range rc.cluster.Status.KMSKeys {
		since := key.BackupPendingSince
		if succeeded && since != nil && rc.now().Sub(finishedAt.Time) > max(jobRetryDelay, finishedAt.Sub(since.Time)) {
			return rc.deleteJob(ctx, job)
		}
	}
	return nil
}

// reconcileSnapshots applies the snapshot CronJob, starts an on-demand snapshot if one is requested
// and reports the latest result.
func (rc *reconciliation) reconcileSnapshots(ctx context.Context) error {
	c := rc.cluster
	if last := c.Status.LastSnapshot; c.Spec.Snapshots == nil || last != nil && !rc.isCurrentBackup(last.Location, last.File) {
		rc.resetSnapshotStatus()
	}
	switch {
	case c.Spec.Paused && c.Spec.Snapshots == nil:
		return nil
	case c.Spec.Paused:
		return rc.reconcileSnapshotStatus(ctx)
	case c.Spec.Snapshots == nil:
		return rc.deleteIfOwned(ctx, &batchv1.CronJob{}, render.SnapshotCronJobName(c))
	}
	image, err := rc.managerImage(ctx)
	if err != nil {
		return err
	}
	// An invalid schedule must not prevent or hide other snapshots.
	return errors.Join(
		rc.writer.Apply(ctx, render.SnapshotCronJob(rc.tls.withEffectiveSecret(c), image, rc.audience())),
		rc.reconcileSnapshotRequest(ctx),
		rc.reconcileSnapshotStatus(ctx),
		rc.retainSnapshotVolume(ctx),
	)
}

// isCurrentBackup reports whether a file belongs to the configured location and the running cluster.
func (rc *reconciliation) isCurrentBackup(location, file string) bool {
	return location == render.SnapshotLocation(rc.cluster) && strings.HasPrefix(file, rc.cluster.Status.ClusterID+"/")
}

func (rc *reconciliation) resetSnapshotStatus() {
	status := &rc.cluster.Status
	status.LastSnapshot = nil
	for i := range status.KMSKeys {
		status.KMSKeys[i].BackedUpVersion = 0
	}
	rc.removeCondition(v1alpha1.ConditionSnapshotsReady)
}

func (rc *reconciliation) reconcileSnapshotRequest(ctx context.Context) error {
	c := rc.cluster
	if c.Annotations[annotationSnapshot] == "" {
		return nil
	}
	// Deriving the name from the resourceVersion makes a retry reuse the Job, whereas a later
	// request with the same annotation value creates a new one.
	if _, err := rc.ensureSnapshotJob(ctx, shortDigest(string(c.UID)+c.ResourceVersion)); err != nil {
		return err
	}
	return rc.writer.Annotate(ctx, c, annotationSnapshot, nil)
}

// retainSnapshotVolume makes the snapshots on a PVC survive the deletion of the namespace.
func (rc *reconciliation) retainSnapshotVolume(ctx context.Context) error {
	name, pvc := rc.cluster.Spec.Snapshots.ClaimName, &corev1.PersistentVolumeClaim{}
	if name == "" {
		return nil
	}
	if err := rc.apiReader.Get(ctx, objectKey(rc.cluster.Namespace, name), pvc); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("reading PVC %s: %w", name, err)
	}
	if pvc.Status.Phase != corev1.ClaimBound {
		return nil
	}
	return rc.setReclaimPolicy(ctx, pvc, corev1.PersistentVolumeReclaimRetain)
}

// ensureSnapshotJob returns the snapshot Job with the given name suffix, creating it if necessary.
func (rc *reconciliation) ensureSnapshotJob(ctx context.Context, name string) (*batchv1.Job, error) {
	image, err := rc.managerImage(ctx)
	if err != nil {
		return nil, err
	}
	return rc.ensureJob(ctx, render.SnapshotJob(rc.tls.withEffectiveSecret(rc.cluster), name, image, rc.audience()))
}

// ensureRetriedSnapshotJob takes one snapshot for trigger, an arbitrary string, and retries failures.
func (rc *reconciliation) ensureRetriedSnapshotJob(ctx context.Context, trigger string) (*batchv1.Job, error) {
	image, err := rc.managerImage(ctx)
	if err != nil {
		return nil, err
	}
	return rc.ensureRetriedJob(ctx, render.SnapshotJob(rc.tls.withEffectiveSecret(rc.cluster), "", image, rc.audience()), trigger)
}

// reconcileSnapshotStatus records the most recent snapshot. It reports a Job that cannot start, or
// otherwise the outcome of the most recently finished Job.
func (rc *reconciliation) reconcileSnapshotStatus(ctx context.Context) error {
	jobs, err := rc.reconcileSnapshotJobs(ctx)
	if err != nil {
		return err
	}
	var last *batchv1.Job
	var lastFinishedAt metav1.Time
	for _, job := range jobs {
		if err := rc.recordSnapshot(ctx, job); err != nil {
			return err
		}
		finishedAt, _ := jobResult(job)
		if lastFinishedAt.Before(&finishedAt) || last != nil && lastFinishedAt.Equal(&finishedAt) && last.Name < job.Name {
			last, lastFinishedAt = job, finishedAt
		}
	}
	for _, job := range jobs {
		detail, err := rc.diagnoseJobStart(ctx, job)
		if err != nil {
			return err
		}
		if detail != "" {
			rc.markFalse(v1alpha1.ConditionSnapshotsReady, reasonSnapshotFailed, "Job %s cannot start: %s.", job.Name, detail)
			return nil
		}
	}
	if findCondition(rc.cluster.Status.Conditions, v1alpha1.ConditionSnapshotsReady).Status == "" {
		rc.setCondition(v1alpha1.ConditionSnapshotsReady, metav1.ConditionUnknown, reasonNoSnapshot, "No snapshot has been taken yet.")
	}
	if last == nil {
		return nil
	}
	return rc.setSnapshotCondition(ctx, last)
}

// reconcileSnapshotJobs returns the snapshot Jobs that use the current store settings and deletes
// the others. A Job with a mistyped PVC or Secret name would otherwise block the CronJob for an hour.
func (rc *reconciliation) reconcileSnapshotJobs(ctx context.Context) ([]*batchv1.Job, error) {
	c, jobs := rc.cluster, &batchv1.JobList{}
	if err := rc.client.List(ctx, jobs, client.InNamespace(c.Namespace), client.MatchingLabels(render.SnapshotJobSelector(c))); err != nil {
		return nil, fmt.Errorf("listing Jobs: %w", err)
	}
	var current []*batchv1.Job
	for _, job := range jobs.Items {
		if render.UsesCurrentStore(c, &job) {
			current = append(current, &job)
		} else if !c.Spec.Paused {
			if err := rc.deleteJob(ctx, &job); err != nil {
				return nil, err
			}
		}
	}
	return current, nil
}

// recordSnapshot updates status.lastSnapshot if the Job saved a newer snapshot. Concurrent Jobs can
// finish in any order.
func (rc *reconciliation) recordSnapshot(ctx context.Context, job *batchv1.Job) error {
	last, location := rc.cluster.Status.LastSnapshot, render.SnapshotLocation(rc.cluster)
	finishedAt, succeeded := jobResult(job)
	if !succeeded || last != nil && finishedAt.Before(&last.Time) {
		return nil
	}
	report, err := rc.readJobReport(ctx, job)
	// The file names of one cluster sort chronologically.
	if err != nil || !rc.isCurrentBackup(location, report.File) || last != nil && report.File <= last.File {
		return err
	}
	if report.Time.After(finishedAt.Time) { // A Node's fast clock must not hide later Jobs or delay alerts.
		report.Time = finishedAt.Time
	}
	rc.cluster.Status.LastSnapshot = &v1alpha1.SnapshotStatus{
		Time:                metav1.NewTime(report.Time).Rfc3339Copy(),
		Location:            location,
		File:                report.File,
		Size:                report.Size,
		SealKeyID:           report.SealKeyID,
		AdditionalSealKeyID: report.AdditionalSealKeyID,
		KeyDigests:          report.KeyDigests,
		OtherClusterIDs:     report.OtherClusterIDs,
	}
	return nil
}

// setSnapshotCondition reports the outcome of a finished Job.
func (rc *reconciliation) setSnapshotCondition(ctx context.Context, job *batchv1.Job) error {
	report, err := rc.readJobReport(ctx, job)
	if err != nil {
		return err
	}
	finishedAt, _ := jobResult(job)
	previous := findCondition(rc.cluster.Status.Conditions, v1alpha1.ConditionSnapshotsReady)
	reason, remedy := explainReport(report, reasonSnapshotFailed, "Check the Job's log and events")
	switch {
	case report.Error != "" && report.File != "":
		rc.markFalse(v1alpha1.ConditionSnapshotsReady, reason,
			"Job %s saved snapshot %s, but retention failed: %s. %s. See docs/openbao/backup.md.",
			job.Name, report.File, formatMessage(report.Error), remedy)
	case report.Error != "":
		rc.markFalse(v1alpha1.ConditionSnapshotsReady, reason, "Job %s failed to save a snapshot in %s: %s. %s. See docs/openbao/backup.md.",
			job.Name, render.SnapshotLocation(rc.cluster), formatMessage(report.Error), remedy)
	case report.File == "": // The pod was deleted, so keep the recorded outcome.
	case previous.Status == metav1.ConditionFalse && finishedAt.Before(&previous.LastTransitionTime):
		// A later Job failed and has been deleted.
	case len(report.OtherClusterIDs) > 0:
		rc.markTrue(v1alpha1.ConditionSnapshotsReady, reasonSnapshotSucceeded,
			"Job %s saved and verified snapshot %s. The location also has backups of other clusters, which are never deleted: %s.",
			job.Name, report.File, strings.Join(report.OtherClusterIDs, ", "))
	default:
		rc.markTrue(v1alpha1.ConditionSnapshotsReady, reasonSnapshotSucceeded, "Job %s saved and verified snapshot %s.", job.Name, report.File)
	}
	return nil
}

// explainReport returns the condition reason and the remedy for the error in a Job's report.
func explainReport(report snapshot.Report, defaultReason, defaultRemedy string) (reason, remedy string) {
	switch cause := report.Cause(); {
	case errors.Is(cause, snapshot.ErrStoreUnavailable):
		return reasonStoreUnavailable, "Check spec.snapshots, and that the store is reachable and has free space"
	case errors.Is(cause, snapshot.ErrStoreAccessDenied):
		return reasonStoreAccessDenied, "Check the credentials and their permissions"
	case errors.Is(cause, snapshot.ErrStoreFull):
		return reasonStoreFull, "Expand the store, or delete old snapshots manually"
	case errors.Is(cause, snapshot.ErrCorrupt):
		return reasonBackupCorrupt, "Replace the file with an intact copy, or move it out of the store"
	case errors.Is(cause, snapshot.ErrBackupsExist):
		return reasonBackupsExist, "To restore the newest backup, set spec.init.restore to only its clusterID. " +
			"To continue without its keys, set spec.init.ignoreBackupsUpTo to its name"
	case errors.Is(cause, snapshot.ErrDiverged):
		return reasonBackupsDiverged, "Set spec.init.restore.snapshot to the backup of the cluster that the providers used last"
	case errors.Is(cause, snapshot.ErrSealKeyMissing):
		return reasonSealKeyMissing, "Add that key to the seal Secret, and set it as spec.seal.static.previousKey"
	case errors.Is(cause, snapshot.ErrNotFound):
		return reasonBackupNotFound, "Correct spec.init.restore or spec.snapshots"
	}
	return defaultReason, defaultRemedy
}
