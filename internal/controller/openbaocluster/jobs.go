package openbaocluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

const (
	// podStartTimeout is how long a pod may be pending before it is reported. It allows time to
	// provision a new Node.
	podStartTimeout = 5 * time.Minute
	// jobRetryDelay is how long ensureRetriedJob keeps a failed Job.
	jobRetryDelay = time.Minute
)

// shortDigest returns a digest that fits in a Job name.
func shortDigest(text string) string { return strings.TrimPrefix(digest(text), "sha256:")[:10] }

// ensureJob returns the Job with the name of desired, creating it if necessary. A Job is never
// updated, so it does not need server-side apply.
func (sc *clusterScope) ensureJob(ctx context.Context, desired *batchv1.Job) (*batchv1.Job, error) {
	job := &batchv1.Job{}
	switch err := sc.apiReader.Get(ctx, client.ObjectKeyFromObject(desired), job); {
	case err == nil:
		return job, sc.detectSidecarResult(ctx, job)
	case !apierrors.IsNotFound(err):
		return job, err
	}
	return desired, client.IgnoreAlreadyExists(sc.writer.Create(ctx, desired))
}

// ensureRetriedJob runs a Job until it succeeds once for the given trigger. It appends a digest of
// the trigger and the Job's spec to the name, so that a corrected spec takes effect immediately.
func (sc *clusterScope) ensureRetriedJob(ctx context.Context, desired *batchv1.Job, trigger string) (*batchv1.Job, error) {
	identity, err := json.Marshal([]any{sc.cluster.UID, trigger, desired.Spec})
	if err != nil {
		return nil, err
	}
	desired.Name += shortDigest(string(identity))
	job, err := sc.ensureJob(ctx, desired)
	if err != nil {
		return nil, err
	}
	if finishedAt, succeeded := jobResult(job); !finishedAt.IsZero() && !succeeded && sc.now().Sub(finishedAt.Time) > jobRetryDelay {
		// The deletion triggers a reconciliation, which re-creates the Job.
		return desired, sc.deleteJob(ctx, job)
	}
	return job, nil
}

// ensureSnapshotJob returns the snapshot Job with the given name suffix, creating it if necessary.
func (sc *clusterScope) ensureSnapshotJob(ctx context.Context, tls tlsState, name string) (*batchv1.Job, error) {
	image, err := sc.managerImage(ctx)
	if err != nil {
		return nil, err
	}
	return sc.ensureJob(ctx, render.SnapshotJob(tls.withEffectiveSecret(sc.cluster), name, image, sc.audience()))
}

// ensureRetriedSnapshotJob takes one snapshot for trigger, an arbitrary string, and retries failures.
func (sc *clusterScope) ensureRetriedSnapshotJob(ctx context.Context, tls tlsState, trigger string) (*batchv1.Job, error) {
	image, err := sc.managerImage(ctx)
	if err != nil {
		return nil, err
	}
	job := render.SnapshotJob(tls.withEffectiveSecret(sc.cluster), "", image, sc.audience(), listAcceptedLosses(sc.cluster)...)
	return sc.ensureRetriedJob(ctx, job, trigger)
}

// deleteJob deletes a Job of the cluster or its CronJob, with the pods that the API server would orphan by
// default.
func (sc *clusterScope) deleteJob(ctx context.Context, job *batchv1.Job) error {
	owner := metav1.GetControllerOf(job)
	isScheduled := owner != nil && owner.Kind == "CronJob" && owner.Name == render.SnapshotCronJobName(sc.cluster)
	if !sc.writer.Owns(job) && !isScheduled {
		return nil
	}
	return sc.writer.Delete(ctx, job, client.PropagationPolicy(metav1.DeletePropagationBackground))
}

// diagnoseJobStart explains why an unfinished Job has no running pod after podStartTimeout. It
// returns an empty string in all other cases.
func (sc *clusterScope) diagnoseJobStart(ctx context.Context, job *batchv1.Job) (string, error) {
	finishedAt, _ := jobResult(job)
	if !finishedAt.IsZero() || job.CreationTimestamp.IsZero() || sc.now().Sub(job.CreationTimestamp.Time) < podStartTimeout {
		return "", nil
	}
	pods, err := sc.listJobPods(ctx, job)
	if err != nil {
		return "", err
	}
	if len(pods) == 0 {
		return "it has no pod; check the Job's events", nil
	}
	detail := ""
	for _, pod := range pods {
		detail = cmp.Or(detail, podBlockedReason(&pod, sc.now()))
	}
	return detail, nil
}

// readJobReport returns the report of a finished Job. It always has an error if the Job failed, and
// it is empty if the Job succeeded but its pod was deleted.
func (sc *clusterScope) readJobReport(ctx context.Context, job *batchv1.Job) (snapshot.Report, error) {
	message, err := sc.terminationMessage(ctx, job)
	if err != nil {
		return snapshot.Report{}, err
	}
	var report snapshot.Report
	if json.Unmarshal([]byte(message), &report) != nil {
		report = snapshot.Report{Error: message}
	}
	if _, succeeded := jobResult(job); !succeeded {
		report.Error = cmp.Or(report.Error, "no termination message is available")
	}
	return report, nil
}

// jobResult returns when a Job finished and whether it succeeded. The time is zero for an unfinished
// Job. The result is known before the Job is Complete or Failed, because Kubernetes delays those
// conditions until all pods have stopped, which a pod on a lost Node never does.
func jobResult(job *batchv1.Job) (metav1.Time, bool) {
	for _, c := range job.Status.Conditions {
		succeeded := c.Type == batchv1.JobComplete || c.Type == batchv1.JobSuccessCriteriaMet
		if c.Status == corev1.ConditionTrue && (succeeded || c.Type == batchv1.JobFailed || c.Type == batchv1.JobFailureTarget) {
			return c.LastTransitionTime, succeeded
		}
	}
	return metav1.Time{}, false
}

// deleteLingeringJobs must run after the steps that read the Jobs' results. Such a Job makes the CronJob
// skip every run, and its pod keeps the backup volume from attaching to another Node.
func (sc *clusterScope) deleteLingeringJobs(ctx context.Context) error {
	c, jobs := sc.cluster, &batchv1.JobList{}
	if err := sc.client.List(ctx, jobs, client.InNamespace(c.Namespace), client.MatchingLabels{render.LabelCluster: c.Name}); err != nil {
		return fmt.Errorf("listing Jobs: %w", err)
	}
	var errs []error
	for _, job := range jobs.Items {
		errs = append(errs, sc.detectSidecarResult(ctx, &job))
		if isLingering(&job, sc.now()) {
			errs = append(errs, sc.deleteJob(ctx, &job))
		}
	}
	return errors.Join(errs...)
}

// isLingering reports whether a Job still has pods long after its result became known.
func isLingering(job *batchv1.Job, now time.Time) bool {
	finishedAt, _ := jobResult(job)
	hasStopped := slices.ContainsFunc(job.Status.Conditions, func(c batchv1.JobCondition) bool {
		return c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed
	})
	return !finishedAt.IsZero() && !hasStopped && now.Sub(finishedAt.Time) > jobRetryDelay
}

// detectSidecarResult adds a result to the in-memory copy of a Job whose container has exited, but whose
// pod keeps running because of an injected container.
func (sc *clusterScope) detectSidecarResult(ctx context.Context, job *batchv1.Job) error {
	if finishedAt, _ := jobResult(job); !finishedAt.IsZero() || job.Status.Active == 0 {
		return nil
	}
	pods, err := sc.listJobPods(ctx, job)
	for _, pod := range pods {
		if !slices.ContainsFunc(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool { return s.State.Running != nil }) {
			continue
		}
		for _, s := range pod.Status.ContainerStatuses {
			if exit := s.State.Terminated; exit != nil && isJobContainer(job, s.Name) {
				result := batchv1.JobCondition{Type: batchv1.JobFailureTarget, Status: corev1.ConditionTrue, LastTransitionTime: exit.FinishedAt}
				if exit.ExitCode == 0 {
					result.Type = batchv1.JobSuccessCriteriaMet
				}
				job.Status.Conditions = append(job.Status.Conditions, result)
			}
		}
	}
	return err
}

// isJobContainer reports whether a container belongs to the Job's template and was not injected.
func isJobContainer(job *batchv1.Job, name string) bool {
	pod := job.Spec.Template.Spec
	return slices.ContainsFunc(slices.Concat(pod.InitContainers, pod.Containers), func(c corev1.Container) bool { return c.Name == name })
}

func (sc *clusterScope) listJobPods(ctx context.Context, job *batchv1.Job) ([]corev1.Pod, error) {
	pods := &corev1.PodList{}
	if err := sc.apiReader.List(ctx, pods, client.InNamespace(job.Namespace),
		client.MatchingLabels{batchv1.JobNameLabel: job.Name}); err != nil {
		return nil, fmt.Errorf("listing the pods of Job %s: %w", job.Name, err)
	}
	return pods.Items, nil
}

// terminationMessage returns the message of the Job's most recently terminated container, or an
// empty string if there is no such container. It ignores injected containers.
func (sc *clusterScope) terminationMessage(ctx context.Context, job *batchv1.Job) (string, error) {
	pods, err := sc.listJobPods(ctx, job)
	if err != nil {
		return "", err
	}
	message, latest := "", metav1.Time{}
	for _, pod := range pods {
		for _, s := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
			if t := s.State.Terminated; t != nil && isJobContainer(job, s.Name) && !t.FinishedAt.Before(&latest) {
				message, latest = t.Message, t.FinishedAt
			}
		}
	}
	return message, nil
}
