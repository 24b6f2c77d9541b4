package openbaocluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/drill"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

// Reasons of the RestoreVerified condition.
const (
	reasonDrillSucceeded = "RestoreDrillSucceeded"
	reasonDrillPending   = "RestoreDrillPending"
	reasonDrillFailed    = "RestoreDrillFailed"
	reasonDrillOverdue   = "RestoreDrillOverdue"
)

// annotationDrill on an OpenBaoCluster requests an immediate restore drill. The controller removes it
// after creating the Job.
const annotationDrill = "kms.baokms.io/restore-drill"

// annotationExpectedBackup on a drill's Job names the last snapshot at the time of its start, which had
// the latest version of every key.
const annotationExpectedBackup = "kms.baokms.io/expected-backup"

// drillRetryDelay is the longest delay after a failed drill.
const drillRetryDelay = 15 * time.Minute

// drillReconciler verifies the snapshots by restoring them in a Job.
type drillReconciler struct {
	*clusterScope
	connector *connector
	observed  observedState
	// seal is nil if a new pod might not unseal.
	seal    *validatedSeal
	rollout rolloutState
}

func newDrillReconciler(
	sc *clusterScope, connector *connector, observed observedState, seal *validatedSeal, rollout rolloutState,
) *drillReconciler {
	return &drillReconciler{clusterScope: sc, connector: connector, observed: observed, seal: seal, rollout: rollout}
}

// reconcile runs one drill at a time and reports the latest result.
func (r *drillReconciler) reconcile(ctx context.Context) error {
	c := r.cluster
	if err := r.reconcileDrillNetworkPolicy(ctx); err != nil {
		return err
	}
	if c.Spec.RestoreDrills == nil || c.Spec.Snapshots == nil {
		c.Status.RestoreDrills = nil
		r.removeCondition(v1alpha1.ConditionRestoreVerified)
		return r.deleteDrillJobsExcept(ctx, "")
	}
	job := &batchv1.Job{}
	err := r.client.Get(ctx, objectKey(c.Namespace, r.nextDrillName()), job)
	problem := ""
	switch {
	case err == nil && !render.UsesCurrentStore(c, job): // A mistyped Secret name would block drills for an hour.
		err = r.deleteJob(ctx, job)
	case err == nil:
		problem, err = r.recordDrill(ctx, job)
	case !apierrors.IsNotFound(err):
		return fmt.Errorf("reading Job %s: %w", r.nextDrillName(), err)
	case r.isDrillDue() && r.canStartDrill():
		problem, err = r.startDrill(ctx)
	default:
		err = nil
	}
	r.setDrillCondition(problem)
	return err
}

func (r *drillReconciler) reconcileDrillNetworkPolicy(ctx context.Context) error {
	c := r.cluster
	if c.Spec.RestoreDrills == nil || c.Spec.NetworkPolicy.Disabled {
		return r.deleteIfOwned(ctx, &networkingv1.NetworkPolicy{}, render.DrillName(c))
	}
	return r.writer.Apply(ctx, render.DrillNetworkPolicy(c))
}

// drillRevision returns a digest of the inputs whose change invalidates earlier drills.
func drillRevision(c *v1alpha1.OpenBaoCluster) string {
	inputs := []string{c.Status.ClusterID, render.SnapshotLocation(c), c.Spec.Seal.HCL, c.Spec.Seal.SecretName}
	if static := c.Spec.Seal.Static; static != nil {
		inputs = append(inputs, static.SecretName, static.Key)
	}
	if last := c.Status.LastSnapshot; last != nil {
		inputs = append(inputs, last.SealKeyID) // A remote seal's key can change without a spec change.
	}
	return shortDigest(fmt.Sprintf("%q", inputs))
}

func lastDrill(c *v1alpha1.OpenBaoCluster) v1alpha1.RestoreDrillResult {
	return cmp.Or(c.Status.RestoreDrills, &v1alpha1.RestoreDrillStatus{}).LastAttempt
}

// nextDrillName returns a Job name that stays the same until that Job's result is in the status.
func (r *drillReconciler) nextDrillName() string {
	return render.DrillName(r.cluster) + "-" + shortDigest(string(r.cluster.UID)+drillRevision(r.cluster)+lastDrill(r.cluster).Job)
}

func isRestoreVerified(c *v1alpha1.OpenBaoCluster) bool {
	last := lastDrill(c)
	return last.Revision == drillRevision(c) && last.Error == ""
}

func (r *drillReconciler) isDrillDue() bool {
	last, delay := lastDrill(r.cluster), r.cluster.Spec.RestoreDrills.Interval.Duration
	if last.Error != "" {
		delay = min(delay, drillRetryDelay)
	}
	return last.Revision != drillRevision(r.cluster) || r.now().Sub(last.Time.Time) >= delay || r.cluster.Annotations[annotationDrill] != ""
}

// canStartDrill postpones a drill that would fail for a cause that another condition reports.
func (r *drillReconciler) canStartDrill() bool {
	return r.observed.raft != nil && r.seal != nil && r.rollout.upgradeBlocked == nil && !r.rollout.unproven &&
		hasCurrentSnapshot(r.cluster) && !hasSnapshotWithOldSealKey(r.cluster)
}

// hasCurrentSnapshot reports whether the last snapshot is in the store and has every key's latest version.
func hasCurrentSnapshot(c *v1alpha1.OpenBaoCluster) bool {
	isPending := func(key v1alpha1.KMSKeyStatus) bool { return key.BackupPendingSince != nil }
	return c.Status.LastSnapshot != nil && c.Status.LastSnapshot.VerifiedAt != nil && !slices.ContainsFunc(c.Status.KMSKeys, isPending)
}

// startDrill replaces the earlier Jobs with a new one. It returns a problem if OpenBao fails to encrypt
// the canary.
func (r *drillReconciler) startDrill(ctx context.Context) (problem string, err error) {
	c, name := r.cluster, r.nextDrillName()
	image, err := r.managerImage(ctx)
	if err != nil {
		return "", err
	}
	leader, err := r.connector.newLeaderClient(ctx, r.observed)
	if err != nil {
		return "", err
	}
	canary, err := drill.EncryptCanary(ctx, leader, c.Status.ClusterID)
	if err != nil {
		return "OpenBao did not encrypt the canary: " + formatError(err), nil
	}
	job := render.DrillJob(c, name, image, canary)
	job.Annotations = map[string]string{annotationExpectedBackup: c.Status.LastSnapshot.File}
	if _, err := r.ensureJob(ctx, job); err != nil {
		return "", err
	}
	if c.Annotations[annotationDrill] != "" {
		err = r.writer.Annotate(ctx, c, annotationDrill, nil)
	}
	return "", errors.Join(err, r.deleteDrillJobsExcept(ctx, name))
}

func (r *drillReconciler) deleteDrillJobsExcept(ctx context.Context, name string) error {
	c, jobs := r.cluster, &batchv1.JobList{}
	if err := r.client.List(ctx, jobs, client.InNamespace(c.Namespace), client.MatchingLabels(render.DrillJobSelector(c))); err != nil {
		return fmt.Errorf("listing Jobs: %w", err)
	}
	var errs []error
	for _, job := range jobs.Items {
		if job.Name != name {
			errs = append(errs, r.deleteJob(ctx, &job))
		}
	}
	return errors.Join(errs...)
}

// recordDrill copies the result of a finished Job to the status. It returns a problem if the Job cannot
// start.
func (r *drillReconciler) recordDrill(ctx context.Context, job *batchv1.Job) (problem string, err error) {
	if err := r.detectSidecarResult(ctx, job); err != nil {
		return "", err
	}
	finishedAt, succeeded := jobResult(job)
	if finishedAt.IsZero() {
		return r.diagnoseJobStart(ctx, job)
	}
	report, err := r.readJobReport(ctx, job)
	if err != nil {
		return "", err
	}
	expected := job.Annotations[annotationExpectedBackup]
	if succeeded && report.File != "" && report.File < expected { // The file names of one cluster sort chronologically.
		succeeded = false
		report = snapshot.NewReport(report.Result, fmt.Errorf("%w: %s; the newest one is %s", snapshot.ErrNotFound, expected, report.File))
	}
	isUnusable := errors.Is(report.Cause(), snapshot.ErrNotFound) || errors.Is(report.Cause(), snapshot.ErrCorrupt)
	if last := r.cluster.Status.LastSnapshot; isUnusable && last != nil && last.File == expected {
		r.distrustLastSnapshot(formatMessage(report.Error))
	}
	status := cmp.Or(r.cluster.Status.RestoreDrills, &v1alpha1.RestoreDrillStatus{})
	status.LastAttempt = v1alpha1.RestoreDrillResult{
		Job:       job.Name,
		Time:      finishedAt,
		Revision:  drillRevision(r.cluster),
		Snapshot:  report.File,
		SealKeyID: report.SealKeyID,
		Error:     formatMessage(report.Error),
	}
	if succeeded {
		status.LastVerified = status.LastAttempt.DeepCopy()
	}
	r.cluster.Status.RestoreDrills = status
	return "", nil
}

func (r *drillReconciler) setDrillCondition(problem string) {
	switch last := lastDrill(r.cluster); {
	case problem != "":
		r.markFalse(v1alpha1.ConditionRestoreVerified, reasonDrillFailed,
			"Job %s cannot start: %s. See docs/openbao/restore-drills.md.", r.nextDrillName(), problem)
	case isRestoreVerified(r.cluster) && r.now().Sub(last.Time.Time) > r.cluster.Spec.RestoreDrills.Interval.Duration+overdueDelay:
		r.markFalse(v1alpha1.ConditionRestoreVerified, reasonDrillOverdue,
			"No drill has finished since %s. Check Job %s or, if it does not exist, the other conditions; see "+
				"docs/openbao/restore-drills.md.", last.Time.UTC().Format(time.RFC3339), r.nextDrillName())
	case isRestoreVerified(r.cluster):
		r.markTrue(v1alpha1.ConditionRestoreVerified, reasonDrillSucceeded,
			"Job %s restored snapshot %s and decrypted the canary.", last.Job, last.Snapshot)
	case last.Revision == drillRevision(r.cluster):
		r.markFalse(v1alpha1.ConditionRestoreVerified, reasonDrillFailed,
			"Job %s failed: %s. Check its log; see docs/openbao/restore-drills.md.", last.Job, last.Error)
	case r.canStartDrill():
		r.setCondition(v1alpha1.ConditionRestoreVerified, metav1.ConditionUnknown, reasonDrillPending,
			"Waiting for Job %s to finish.", r.nextDrillName())
	default:
		r.setCondition(v1alpha1.ConditionRestoreVerified, metav1.ConditionUnknown, reasonDrillPending,
			"The restore drill is waiting for an up-to-date leader, and for a snapshot with the current keys and seal key.")
	}
}
