package openbaocluster

import (
	"context"
	"fmt"
	"time"

	"github.com/robfig/cron/v3"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

const (
	// backupVerifyInterval is how long a snapshot counts as a backup without another look at the store.
	backupVerifyInterval = time.Hour
	// overdueDelay is how long a snapshot or a drill may take after it was due.
	overdueDelay = 30 * time.Minute
)

// snapshotGap explains why the last snapshot is not a current backup.
type snapshotGap struct{ reason, message string }

// findSnapshotGap returns nil if the last snapshot is in the store and the next one is not overdue, or
// if there is no snapshot yet.
func findSnapshotGap(c *v1alpha1.OpenBaoCluster, now time.Time) *snapshotGap {
	last := c.Status.LastSnapshot
	if last == nil {
		return nil
	}
	if last.VerifiedAt == nil {
		return &snapshotGap{reasonSnapshotMissing, fmt.Sprintf(
			"Snapshot %s cannot be read from %s anymore. Waiting for a new one; see docs/openbao/backup.md.", last.File, last.Location)}
	}
	schedule, err := cron.ParseStandard(c.Spec.Snapshots.Schedule)
	if err != nil {
		return nil // The API server rejects the CronJob with the same error.
	}
	if due := schedule.Next(last.Time.UTC()); !due.IsZero() && now.Sub(due) > overdueDelay {
		return &snapshotGap{reasonSnapshotOverdue, fmt.Sprintf(
			"The snapshot that was due at %s is missing. Check CronJob %s and its Jobs; see docs/openbao/backup.md.",
			due.Format(time.RFC3339), render.SnapshotCronJobName(c))}
	}
	return nil
}

// reconcileBackupVerification runs a Job that reads the last snapshot back, periodically and after the
// controller has started. If that fails for any reason, a new snapshot replaces it, and the snapshot's
// Job reports a persistent problem with the store.
func (r *backupReconciler) reconcileBackupVerification(ctx context.Context, image string) error {
	last := r.cluster.Status.LastSnapshot
	if last == nil || last.VerifiedAt == nil {
		return nil
	}
	if r.now().Sub(last.VerifiedAt.Time) < backupVerifyInterval && !last.VerifiedAt.Time.Before(r.startedAt.Truncate(time.Second)) {
		return nil
	}
	job, err := r.ensureRetriedJob(ctx, render.VerifyBackupJob(r.cluster, image, last.File), fmt.Sprint(last.VerifiedAt.Unix()))
	if err != nil {
		return err
	}
	finishedAt, succeeded := jobResult(job)
	switch {
	case succeeded:
		last.VerifiedAt = new(metav1.NewTime(r.now()).Rfc3339Copy())
	case finishedAt.IsZero():
		detail, err := r.diagnoseJobStart(ctx, job)
		if detail != "" {
			r.distrustLastSnapshot(fmt.Sprintf("Job %s cannot start: %s", job.Name, detail))
		}
		return err
	default:
		report, err := r.readJobReport(ctx, job)
		if err != nil {
			return err
		}
		r.distrustLastSnapshot(formatMessage(report.Error))
	}
	return nil
}

// distrustLastSnapshot stops counting the last snapshot as a backup, which triggers a new one.
func (sc *clusterScope) distrustLastSnapshot(cause string) {
	last := sc.cluster.Status.LastSnapshot
	last.VerifiedAt, last.KeyDigests = nil, nil
	sc.requeueSoon()
	sc.recorder.Eventf(sc.cluster, nil, corev1.EventTypeWarning, reasonSnapshotMissing, "VerifyBackup", "%s",
		abbreviate(fmt.Sprintf("Snapshot %s no longer counts as a backup: %s.", last.File, cause), maxEventBytes))
}
