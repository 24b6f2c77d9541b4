package openbaocluster

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"
)

// localAddressPattern matches the local address in a network error. Its ephemeral port would change
// the status on every attempt, and each status change triggers another reconciliation.
var localAddressPattern = regexp.MustCompile(`\S+:\d+->`)

// formatError applies formatMessage to the text of err.
func formatError(err error) string { return formatMessage(err.Error()) }

// formatMessage prepares text for embedding in a condition message. The result is a single line
// without local addresses or a trailing period.
func formatMessage(text string) string {
	return strings.TrimSuffix(strings.Join(strings.Fields(localAddressPattern.ReplaceAllString(text, "")), " "), ".")
}

// The API server rejects an Event or a condition with a longer message.
const (
	maxEventBytes     = 1024
	maxConditionBytes = 32768
)

// abbreviate shortens a message to at most limit bytes. It removes the middle, because a message
// starts with the cause and ends with the remedy.
func abbreviate(message string, limit int) string {
	if len(message) <= limit {
		return message
	}
	const omission = " [...] "
	kept := (limit - len(omission)) / 2
	return strings.ToValidUTF8(message[:kept]+omission+message[len(message)-kept:], "")
}

func capitalize(s string) string {
	first, size := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(first)) + s[size:]
}

// podProblemSuffix returns ": " followed by the first known pod problem, or an empty string.
func (o observedState) podProblemSuffix() string {
	for _, name := range slices.Sorted(maps.Keys(o.pods)) {
		if reason := podBlockedReason(o.pods[name], o.now()); reason != "" {
			return ": " + reason
		}
	}
	if reason := o.diagnoseNodes(); reason != "" {
		return ": " + reason
	}
	for _, set := range []*appsv1.StatefulSet{o.voters, o.readReplicas} {
		if desired := ordinalRange(set).Size; desired > 0 && int(set.Status.Replicas) < desired {
			return fmt.Sprintf(": StatefulSet %s has %d of %d pods; if this persists, check its events", set.Name, set.Status.Replicas, desired)
		}
	}
	return ""
}

// podBlockedReason explains why a pod is not running. It returns an empty string if the pod is
// running or the cause is unknown.
func podBlockedReason(pod *corev1.Pod, now time.Time) string {
	reason := ""
	if c := podCondition(pod, corev1.PodScheduled); c.Status == corev1.ConditionFalse {
		reason = c.Message
	}
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if w := c.State.Waiting; reason == "" && w != nil && w.Reason != "ContainerCreating" && w.Reason != "PodInitializing" {
			reason = w.Reason + ": " + w.Message
		}
	}
	if reason == "" && pod.Status.Phase == corev1.PodPending && now.Sub(pod.CreationTimestamp.Time) > podStartTimeout {
		reason = "the pod is still Pending; check its events"
	}
	if reason == "" {
		return ""
	}
	return pod.Name + ": " + formatMessage(reason)
}

func isOlderVersion(a, b string) bool {
	v, err := version.ParseSemantic(a)
	w, err2 := version.ParseSemantic(b)
	return err == nil && err2 == nil && v.LessThan(w)
}
