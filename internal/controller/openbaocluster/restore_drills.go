package openbaocluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/drill"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// Reasons of the RestoreVerified condition.
const (
	reasonDrillSucceeded = "RestoreDrillSucceeded"
	reasonDrillPending   = "RestoreDrillPending"
	reasonDrillFailed    = "RestoreDrillFailed"
)

// annotationDrill on an OpenBaoCluster requests an immediate restore drill. The controller removes it
// after creating the Job.
const annotationDrill = "kms.baokms.io/restore-drill"

// drillRetryDelay is the longest delay after a failed drill.
const drillRetryDelay = 15 * time.Minute

// reconcileRestoreDrills runs one drill at a time and reports the latest result.
func (rc *reconciliation) reconcileRestoreDrills(ctx context.Context) error {
	c := rc.cluster
	if err := rc.reconcileDrillNetworkPolicy(ctx); err != nil {
		return err
	}
	if c.Spec.RestoreDrills == nil || c.Spec.Snapshots == nil {
		c.Status.RestoreDrills = nil
		rc.removeCondition(v1alpha1.ConditionRestoreVerified)
		return rc.deleteDrillJobsExcept(ctx, "")
	}
	job := &batchv1.Job{}
	err := rc.client.Get(ctx, objectKey(c.Namespace, rc.nextDrillName()), job)
	problem := ""
	switch {
	case err == nil && !render.UsesCurrentStore(c, job): // A mistyped Secret name would block drills for an hour.
		err = rc.deleteJob(ctx, job)
	case err == nil:
		problem, err = rc.recordDrill(ctx, job)
	case !apierrors.IsNotFound(err):
		return fmt.Errorf("reading Job %s: %w", rc.nextDrillName(), err)
	case rc.isDrillDue() && rc.canStartDrill():
		problem, err = rc.startDrill(ctx)
	default:
		err = nil
	}
	rc.setDrillCondition(problem)
	return err
}

func (rc *reconciliation) reconcileDrillNetworkPolicy(ctx context.Context) error {
	c := rc.cluster
	if c.Spec.RestoreDrills == nil || c.Spec.NetworkPolicy.Disabled {
		return rc.deleteIfOwned(ctx, &networkingv1.NetworkPolicy{}, render.DrillName(c))
	}
	return rc.writer.Apply(ctx, render.DrillNetworkPolicy(c))
}

// drillRevision returns a digest of the inputs whose change invalidates earlier drills.
func (rc *reconciliation) drillRevision() string {
	c := rc.cluster
	inputs := []string{c.Status.ClusterID, render.SnapshotLocation(c), c.Spec.Seal.HCL, c.Spec.Seal.SecretName}
	if static := c.Spec.Seal.Static; static != nil {
		inputs = append(inputs, static.SecretName, static.Key)
	}
	if last := c.Status.LastSnapshot; last != nil {
		inputs = append(inputs, last.SealKeyID) // A remote seal's key can change without a spec change.
	}
	return shortDigest(fmt.Sprintf("%q", inputs))
}

func (rc *reconciliation) lastDrill() v1alpha1.RestoreDrillResult {
	return cmp.Or(rc.cluster.Status.RestoreDrills, &v1alpha1.RestoreDrillStatus{}).LastAttempt
}

// nextDrillName returns a Job name that stays the same until that Job's result is in the status.
func (rc *reconciliation) nextDrillName() string {
	return render.DrillName(rc.cluster) + "-" + shortDigest(string(rc.cluster.UID)+rc.drillRevision()+rc.lastDrill().Job)
}

func (rc *reconciliation) isRestoreVerified() bool {
	last := rc.lastDrill()
	return last.Revision == rc.drillRevision() && last.Error == ""
}

func (rc *reconciliation) isDrillDue() bool {
	last, delay := rc.lastDrill(), rc.cluster.Spec.RestoreDrills.Interval.Duration
	if last.Error != "" {
		delay = min(delay, drillRetryDelay)
	}
	return last.Revision != rc.drillRevision() || rc.now().Sub(last.Time.Time) >= delay || rc.cluster.Annotations[annotationDrill] != ""
}

// canStartDrill postpones a drill that would fail for a cause that another condition reports.
func (rc *reconciliation) canStartDrill() bool {
	return rc.observed.raft != nil && rc.seal != nil && rc.upgradeBlocked == nil && !rc.revisions.isUnproven() &&
		rc.cluster.Status.LastSnapshot != nil && !rc.hasSnapshotWithOldSealKey()
}

// startDrill replaces the earlier Jobs with a new one. It returns a problem if OpenBao fails to encrypt
// the canary.
func (rc *reconciliation) startDrill(ctx context.Context) (problem string, err error) {
	c, name := rc.cluster, rc.nextDrillName()
	image, err := rc.managerImage(ctx)
	if err != nil {
		return "", err
	}
	leader, err := rc.connector().newLeaderClient(ctx, rc.observed)
	if err != nil {
		return "", err
	}
	canary, err := drill.EncryptCanary(ctx, leader, c.Status.ClusterID)
	if err != nil {
		return "OpenBao did not encrypt the canary: " + formatError(err), nil
	}
	if _, err := rc.ensureJob(ctx, render.DrillJob(c, name, image, canary)); err != nil {
		return "", err
	}
	if c.Annotations[annotationDrill] != "" {
		err = rc.writer.Annotate(ctx, c, annotationDrill, nil)
	}
	return "", errors.Join(err, rc.deleteDrillJobsExcept(ctx, name))
}

func (rc *reconciliation) deleteDrillJobsExcept(ctx context.Context, name string) error {
	c, jobs := rc.cluster, &batchv1.JobList{}
	if err := rc.client.List(ctx, jobs, client.InNamespace(c.Namespace), client.MatchingLabels(render.DrillJobSelector(c))); err != nil {
		return fmt.Errorf("listing Jobs: %w", err)
	}
	var errs []error
	for _, job := range jobs.Items {
		if job.Name != name {
			errs = append(errs, rc.deleteJob(ctx, &job))
		}
	}
	return errors.Join(errs...)
}

// recordDrill copies the result of a finished Job to the status. It returns a problem if the Job cannot
// start.
func (rc *reconciliation) recordDrill(ctx context.Context, job *batchv1.Job) (problem string, err error) {
	finishedAt, succeeded := jobResult(job)
	if finishedAt.IsZero() {
		return rc.diagnoseJobStart(ctx, job)
	}
	report, err := rc.readJobReport(ctx, job)
	if err != nil {
		return "", err
	}
	status := cmp.Or(rc.cluster.Status.RestoreDrills, &v1alpha1.RestoreDrillStatus{})
	status.LastAttempt = v1alpha1.RestoreDrillResult{
		Job:       job.Name,
		Time:      finishedAt,
		Revision:  rc.drillRevision(),
		Snapshot:  report.File,
		SealKeyID: report.SealKeyID,
		Error:     formatMessage(report.Error),
	}
	if succeeded {
		status.LastVerified = status.LastAttempt.DeepCopy()
	}
	rc.cluster.Status.RestoreDrills = status
	return "", nil
}

func (rc *reconciliation) setDrillCondition(problem string) {
	switch last := rc.lastDrill(); {
	case problem != "":
		rc.markFalse(v1alpha1.ConditionRestoreVerified, reasonDrillFailed,
			"Job %s cannot start: %s. See docs/openbao/restore-drills.md.", rc.nextDrillName(), problem)
	case rc.isRestoreVerified():
		rc.markTrue(v1alpha1.ConditionRestoreVerified, reasonDrillSucceeded,
			"Job %s restored snapshot %s and decrypted the canary.", last.Job, last.Snapshot)
	case last.Revision == rc.drillRevision():
		rc.markFalse(v1alpha1.ConditionRestoreVerified, reasonDrillFailed,
			"Job %s failed: %s. Check its log; see docs/openbao/restore-drills.md.", last.Job, last.Error)
	case rc.canStartDrill():
		rc.setCondition(v1alpha1.ConditionRestoreVerified, metav1.ConditionUnknown, reasonDrillPending,
			"Waiting for Job %s to finish.", rc.nextDrillName())
	default:
		rc.setCondition(v1alpha1.ConditionRestoreVerified, metav1.ConditionUnknown, reasonDrillPending,
			"The restore drill is waiting for an up-to-date leader and a snapshot under the current seal key.")
	}
}
