package openbaocluster

import (
	"cmp"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// defaultProgressDeadline matches the default of spec.progressDeadlineSeconds.
const defaultProgressDeadline = 10 * time.Minute

// progressDeadline returns how long any wait may last before the cluster becomes Degraded.
func (s *statusSummarizer) progressDeadline() time.Duration {
	return cmp.Or(time.Duration(s.cluster.Spec.ProgressDeadlineSeconds)*time.Second, defaultProgressDeadline)
}

// isWaiting reports whether c is a step condition that keeps the cluster from being Ready.
func isWaiting(c metav1.Condition) bool {
	return mostSevereCondition([]metav1.Condition{c}).Type != ""
}

// findStalledCondition returns the first step condition that has been waiting for longer than the
// progress deadline, or nil. It prefers a False condition, because an Unknown one is usually a
// consequence.
func (s *statusSummarizer) findStalledCondition() *metav1.Condition {
	if s.cluster.Spec.Paused {
		return nil
	}
	for _, status := range []metav1.ConditionStatus{metav1.ConditionFalse, metav1.ConditionUnknown} {
		for _, c := range s.cluster.Status.Conditions {
			if c.Status == status && isWaiting(c) && s.now().Sub(s.observed.lastProgressTime(c)) > s.progressDeadline() {
				return &c
			}
		}
	}
	return nil
}

// lastProgressTime returns the start of a condition's current wait. Each new pod counts as
// progress, so that the deadline applies to one node of a rollout instead of all of them.
func (w workloadState) lastProgressTime(c metav1.Condition) time.Time {
	latest := c.LastTransitionTime.Time
	for _, pod := range w.pods {
		if pod.CreationTimestamp.After(latest) {
			latest = pod.CreationTimestamp.Time
		}
	}
	return latest
}

func (s *statusSummarizer) describeStalled(c *metav1.Condition) problem {
	return problem{reasonProgressDeadlineExceeded, fmt.Sprintf(
		"%s has made no progress for %s (%s): %s See docs/openbao/troubleshoot.md.", c.Type, s.progressDeadline(), c.Reason, c.Message)}
}
