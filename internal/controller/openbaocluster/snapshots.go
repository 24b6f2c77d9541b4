package openbaocluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

// annotationSnapshot on an OpenBaoCluster requests an immediate snapshot. The controller removes it
// after creating the Job.
const annotationSnapshot = "kms.baokms.io/snapshot"

// backupReconciler takes snapshots and tracks whether they contain the KMS keys and the TLS CA.
type backupReconciler struct {
	*clusterScope
	tls       tlsState
	connector *connector
	observed  observedState
}

func newBackupReconciler(sc *clusterScope, tls tlsState, observed observedState) *backupReconciler {
	return &backupReconciler{clusterScope: sc, tls: tls, connector: newConnector(sc, tls), observed: observed}
}

// reconcile reports the state of the snapshots and keys, and takes a snapshot if the last one is
// outdated. For a paused cluster, it only reports the state.
func (r *backupReconciler) reconcile(ctx context.Context) error {
	snapshotErr := r.reconcileSnapshots(ctx)
	if r.observed.raft == nil || r.observed.verifyIdentity(r.observed.raft.Leader) != nil {
		return snapshotErr // The Available condition reports the missing leader.
	}
	leader, err := r.connector.newLeaderClient(ctx, r.observed)
	if err != nil {
		return errors.Join(snapshotErr, err)
	}
	c := r.cluster
	isAcceptancePending := hasAcceptedLoss(c) // Check the stored status, because the next step changes it.
	keys := r.reconcileKMSKeys(ctx, leader)
	if c.Spec.Paused {
		return snapshotErr
	}
	caSavedAt, caErr := r.reconcileCABackup(ctx, leader)
	trigger := findSnapshotTrigger(c, keys, caSavedAt, r.now())
	isRecorded := trigger == ""
	if trigger != "" && r.observed.hasReadyVoter() { // The Job connects through the Service.
		isRecorded, err = r.reconcileAutomaticSnapshot(ctx, trigger)
	}
	if isRecorded && !isAcceptancePending && c.Annotations[annotationAcceptKeyLoss] != "" {
		err = r.writer.Annotate(ctx, c, annotationAcceptKeyLoss, nil)
	}
	return errors.Join(snapshotErr, caErr, err)
}

// hasAcceptedLoss reports whether status.kmsKeys shows a loss that annotationAcceptKeyLoss covers.
func hasAcceptedLoss(c *v1alpha1.OpenBaoCluster) bool {
	return slices.ContainsFunc(c.Status.KMSKeys, func(key v1alpha1.KMSKeyStatus) bool {
		return key.LostVersion > 0 && slices.Contains(listAcceptedLosses(c), keyStatusPath(key))
	})
}

// findSnapshotTrigger returns an empty string if no snapshot is needed. Otherwise, the result identifies
// the state to back up, and stays the same until that changes.
func findSnapshotTrigger(c *v1alpha1.OpenBaoCluster, keys keyObservation, caSavedAt, now time.Time) string {
	last, state := c.Status.LastSnapshot, fmt.Sprint(c.Status.ClusterID, keys.latestDigests(), caSavedAt.Unix())
	switch {
	case c.Spec.Snapshots == nil:
		return ""
	case last == nil:
		return state
	case findSnapshotGap(c, now) != nil:
		return state + last.File
	case keys.differsFrom(last), !last.Time.After(caSavedAt):
		return state
	case last.KeyLoss != nil && len(listAcceptedLosses(c)) > 0: // KeyLoss names only one of the affected keys.
		return state
	}
	return ""
}

// reconcileAutomaticSnapshot runs the Job for a result of findSnapshotTrigger. It reports whether that
// Job has saved status.lastSnapshot.
func (r *backupReconciler) reconcileAutomaticSnapshot(ctx context.Context, trigger string) (isRecorded bool, err error) {
	job, err := r.ensureRetriedSnapshotJob(ctx, r.tls, trigger)
	if err != nil {
		return false, err
	}
	finishedAt, succeeded := jobResult(job)
	if !succeeded {
		return false, nil
	}
	report, err := r.readJobReport(ctx, job)
	if err != nil {
		return false, err
	}
	last := r.cluster.Status.LastSnapshot
	isRecorded = last != nil && report.File == last.File
	if report.File != "" && !isRecorded && !isNewerSnapshot(job, report, last) {
		return false, r.deleteJob(ctx, job) // The keys have returned to an earlier state.
	}
	// A successful Job leaves a key pending if it could not read the key or its report was lost. Each
	// retry stores another snapshot, so the delay doubles.
	for _, key := range r.cluster.Status.KMSKeys {
		since := key.BackupPendingSince
		if since != nil && r.now().Sub(finishedAt.Time) > max(jobRetryDelay, finishedAt.Sub(since.Time)) {
			return false, r.deleteJob(ctx, job)
		}
	}
	return isRecorded, nil
}

// reconcileSnapshots applies the snapshot CronJob, starts an on-demand snapshot if one is requested
// and reports the latest result.
func (r *backupReconciler) reconcileSnapshots(ctx context.Context) error {
	c := r.cluster
	if last := c.Status.LastSnapshot; c.Spec.Snapshots == nil || last != nil && !r.isCurrentBackup(last.Location, last.File) {
		r.resetSnapshotStatus()
	}
	switch {
	case c.Spec.Paused && c.Spec.Snapshots == nil:
		return nil
	case c.Spec.Paused:
		return r.reconcileSnapshotStatus(ctx)
	case c.Spec.Snapshots == nil:
		return r.deleteIfOwned(ctx, &batchv1.CronJob{}, render.SnapshotCronJobName(c))
	}
	image, err := r.managerImage(ctx)
	if err != nil {
		return err
	}
	// An invalid schedule must not prevent or hide other snapshots.
	return errors.Join(
		r.writer.Apply(ctx, render.SnapshotCronJob(r.tls.withEffectiveSecret(c), image, r.audience())),
		r.reconcileSnapshotRequest(ctx),
		r.reconcileBackupVerification(ctx, image),
		r.reconcileSnapshotStatus(ctx),
		r.retainSnapshotVolume(ctx),
	)
}

// isCurrentBackup reports whether a file belongs to the configured location and the running cluster.
func (r *backupReconciler) isCurrentBackup(location, file string) bool {
	return location == render.SnapshotLocation(r.cluster) && strings.HasPrefix(file, r.cluster.Status.ClusterID+"/")
}

func (r *backupReconciler) resetSnapshotStatus() {
	status := &r.cluster.Status
	status.LastSnapshot = nil
	for i := range status.KMSKeys {
		status.KMSKeys[i].BackedUpVersion = 0
	}
	r.removeCondition(v1alpha1.ConditionSnapshotsReady)
}

func (r *backupReconciler) reconcileSnapshotRequest(ctx context.Context) error {
	c := r.cluster
	if c.Annotations[annotationSnapshot] == "" {
		return nil
	}
	// Deriving the name from the resourceVersion makes a retry reuse the Job, whereas a later
	// request with the same annotation value creates a new one.
	if _, err := r.ensureSnapshotJob(ctx, r.tls, shortDigest(string(c.UID)+c.ResourceVersion)); err != nil {
		return err
	}
	return r.writer.Annotate(ctx, c, annotationSnapshot, nil)
}

// reconcileSnapshotStatus records the most recent snapshot. It reports a deleted volume or a Job
// that cannot start, or otherwise the outcome of the most recently finished Job.
func (r *backupReconciler) reconcileSnapshotStatus(ctx context.Context) error {
	jobs, err := r.reconcileSnapshotJobs(ctx)
	if err != nil {
		return err
	}
	var last *batchv1.Job
	var lastFinishedAt metav1.Time
	for _, job := range jobs {
		if err := r.recordSnapshot(ctx, job); err != nil {
			return err
		}
		finishedAt, _ := jobResult(job)
		if lastFinishedAt.Before(&finishedAt) || last != nil && lastFinishedAt.Equal(&finishedAt) && last.Name < job.Name {
			last, lastFinishedAt = job, finishedAt
		}
	}
	if isDeleted, err := r.markDeletedSnapshotVolume(ctx); isDeleted || err != nil {
		return err
	}
	for _, job := range jobs {
		detail, err := r.diagnoseJobStart(ctx, job)
		if err != nil {
			return err
		}
		if detail != "" {
			r.markFalse(v1alpha1.ConditionSnapshotsReady, reasonSnapshotFailed, "Job %s cannot start: %s.", job.Name, detail)
			return nil
		}
	}
	if findCondition(r.cluster.Status.Conditions, v1alpha1.ConditionSnapshotsReady).Status == "" {
		r.setCondition(v1alpha1.ConditionSnapshotsReady, metav1.ConditionUnknown, reasonNoSnapshot, "No snapshot has been taken yet.")
	}
	if last == nil {
		r.markSnapshotGap()
		return nil
	}
	return r.setSnapshotCondition(ctx, last)
}

// markSnapshotGap reports whether the last snapshot is missing or outdated, and sets SnapshotsReady if so.
// It keeps the error of a failed Job, which is the likely cause.
func (r *backupReconciler) markSnapshotGap() bool {
	gap := findSnapshotGap(r.cluster, r.now())
	if gap != nil && !requiresIntervention[findCondition(r.cluster.Status.Conditions, v1alpha1.ConditionSnapshotsReady).Reason] {
		r.markFalse(v1alpha1.ConditionSnapshotsReady, gap.reason, "%s", gap.message)
	}
	return gap != nil
}

// reconcileSnapshotJobs returns the snapshot Jobs that use the current store settings and deletes
// the others. A Job with a mistyped PVC or Secret name would otherwise block the CronJob for an hour.
func (r *backupReconciler) reconcileSnapshotJobs(ctx context.Context) ([]*batchv1.Job, error) {
	c, jobs := r.cluster, &batchv1.JobList{}
	if err := r.client.List(ctx, jobs, client.InNamespace(c.Namespace), client.MatchingLabels(render.SnapshotJobSelector(c))); err != nil {
		return nil, fmt.Errorf("listing Jobs: %w", err)
	}
	var current []*batchv1.Job
	for _, job := range jobs.Items {
		if render.UsesCurrentStore(c, &job) {
			if err := r.detectSidecarResult(ctx, &job); err != nil {
				return nil, err
			}
			current = append(current, &job)
		} else if !c.Spec.Paused {
			if err := r.deleteJob(ctx, &job); err != nil {
				return nil, err
			}
		}
	}
	return current, nil
}

// recordSnapshot updates status.lastSnapshot if the Job saved a newer snapshot. Concurrent Jobs can
// finish in any order.
func (r *backupReconciler) recordSnapshot(ctx context.Context, job *batchv1.Job) error {
	last, location := r.cluster.Status.LastSnapshot, render.SnapshotLocation(r.cluster)
	finishedAt, succeeded := jobResult(job)
	if !succeeded || last != nil && finishedAt.Before(&last.Time) {
		return nil
	}
	report, err := r.readJobReport(ctx, job)
	if err != nil || !r.isCurrentBackup(location, report.File) || !isNewerSnapshot(job, report, last) {
		return err
	}
	// A Node's wrong clock must neither hide later Jobs nor make the snapshot appear overdue.
	if report.Time.After(finishedAt.Time) {
		report.Time = finishedAt.Time
	} else if report.Time.Before(job.CreationTimestamp.Time) {
		report.Time = job.CreationTimestamp.Time
	}
	r.cluster.Status.LastSnapshot = &v1alpha1.SnapshotStatus{
		Time:                metav1.NewTime(report.Time).Rfc3339Copy(),
		Location:            location,
		File:                report.File,
		Size:                report.Size,
		VerifiedAt:          &finishedAt,
		SealKeyID:           report.SealKeyID,
		AdditionalSealKeyID: report.AdditionalSealKeyID,
		KeyDigests:          report.KeyDigests,
		OtherClusterIDs:     report.OtherClusterIDs,
	}
	if loss := report.KeyLoss; loss != nil {
		mount, name := snapshot.SplitKeyPath(loss.Path)
		r.cluster.Status.LastSnapshot.KeyLoss = &v1alpha1.KeyLoss{MountPath: mount, KeyName: name, Version: loss.Version, File: loss.File}
	}
	return nil
}

// isNewerSnapshot reports whether a successful Job's snapshot follows last, which may be nil. Only the names
// order concurrent Jobs. They do not order the others, because future-dated files can be deleted.
func isNewerSnapshot(job *batchv1.Job, report snapshot.Report, last *v1alpha1.SnapshotStatus) bool {
	switch finishedAt, _ := jobResult(job); {
	case last == nil:
		return true
	case report.File == last.File, finishedAt.Before(&last.Time):
		return false
	}
	return job.CreationTimestamp.After(last.Time.Time) || report.File > last.File
}

// setSnapshotCondition reports the outcome of a finished Job.
func (r *backupReconciler) setSnapshotCondition(ctx context.Context, job *batchv1.Job) error {
	report, err := r.readJobReport(ctx, job)
	if err != nil {
		return err
	}
	finishedAt, _ := jobResult(job)
	previous := findCondition(r.cluster.Status.Conditions, v1alpha1.ConditionSnapshotsReady)
	reason, remedy := explainReport(report, reasonSnapshotFailed, "Check the Job's log and events. If OpenBao rejected its login, "+
		"run login.sh from ConfigMap "+render.ConfigMapName(r.cluster))
	switch {
	case report.Error != "" && report.File != "":
		r.markFalse(v1alpha1.ConditionSnapshotsReady, reason,
			"Job %s saved snapshot %s, but retention failed: %s. %s. See docs/openbao/backup.md.",
			job.Name, report.File, formatMessage(report.Error), remedy)
	case report.Error != "":
		r.markFalse(v1alpha1.ConditionSnapshotsReady, reason, "Job %s failed to save a snapshot in %s: %s. %s. See docs/openbao/backup.md.",
			job.Name, render.SnapshotLocation(r.cluster), formatMessage(report.Error), remedy)
	case r.markSnapshotGap():
	case report.File == "": // The pod was deleted, so keep the recorded outcome.
	case previous.Status == metav1.ConditionFalse && finishedAt.Before(&previous.LastTransitionTime):
		// A later Job failed and has been deleted.
	case len(report.OtherClusterIDs) > 0:
		r.markTrue(v1alpha1.ConditionSnapshotsReady, reasonSnapshotSucceeded,
			"Job %s saved and verified snapshot %s. The location also has backups of other clusters, which are never deleted: %s.",
			job.Name, report.File, strings.Join(report.OtherClusterIDs, ", "))
	default:
		r.markTrue(v1alpha1.ConditionSnapshotsReady, reasonSnapshotSucceeded, "Job %s saved and verified snapshot %s.", job.Name, report.File)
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
		return reasonBackupsDiverged, "Set spec.init.restore.snapshot to the backup with the key versions that the providers use"
	case errors.Is(cause, snapshot.ErrSealKeyMissing):
		return reasonSealKeyMissing, "Add that key to the seal Secret, and set it as spec.seal.static.previousKey"
	case errors.Is(cause, snapshot.ErrNotFound):
		return reasonBackupNotFound, "Correct spec.init.restore or spec.snapshots"
	}
	return defaultReason, defaultRemedy
}
