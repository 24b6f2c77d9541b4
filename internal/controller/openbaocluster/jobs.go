package openbaocluster

import (
	"cmp"
	"context"
	"encoding/json"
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
	if err := sc.apiReader.Get(ctx, client.ObjectKeyFromObject(desired), job); !apierrors.IsNotFound(err) {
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
	return sc.ensureRetriedJob(ctx, render.SnapshotJob(tls.withEffectiveSecret(sc.cluster), "", image, sc.audience()), trigger)
}

// deleteJob deletes an owned Job and its pods, which the API server would orphan by default.
func (sc *clusterScope) deleteJob(ctx context.Context, job *batchv1.Job) error {
	if !sc.writer.Owns(job) {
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

// jobResult returns when a Job finished and whether it succeeded. The time is zero for an
// unfinished Job.
func jobResult(job *batchv1.Job) (metav1.Time, bool) {
	for _, c := range job.Status.Conditions {
		if c.Status == corev1.ConditionTrue && (c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed) {
			return c.LastTransitionTime, c.Type == batchv1.JobComplete
		}
	}
	return metav1.Time{}, false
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
// empty string if there is no such container.
func (sc *clusterScope) terminationMessage(ctx context.Context, job *batchv1.Job) (string, error) {
	pods, err := sc.listJobPods(ctx, job)
	if err != nil {
		return "", err
	}
	message, latest := "", metav1.Time{}
	for _, pod := range pods {
		for _, s := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
			if t := s.State.Terminated; t != nil && !t.FinishedAt.Before(&latest) {
				message, latest = t.Message, t.FinishedAt
			}
		}
	}
	return message, nil
}
