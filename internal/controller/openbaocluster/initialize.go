package openbaocluster

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/openbao/openbao/api/v2"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// initializer initializes a new cluster, restores a backup, or waits for existing data to unseal.
type initializer struct {
	*clusterScope
	connector *connector
	observed  observedState
	phase     initPhase
}

func newInitializer(sc *clusterScope, connector *connector, observed observedState, phase initPhase) *initializer {
	return &initializer{clusterScope: sc, connector: connector, observed: observed, phase: phase}
}

// reconcile drives or monitors initialization until status.initialized can be set.
func (in *initializer) reconcile(ctx context.Context) error {
	if in.phase == initInactive {
		return nil
	}
	isNew := in.phase == initNewCluster
	in.requeueSoon()
	first := render.PodName(in.cluster, 0)
	if pvc := in.observed.pvcs[render.PVCName(first)]; isNew && pvc != nil && isMarkedForReplacement(pvc) {
		// An administrator requested a retry with an empty volume.
		in.resetInitCondition(newInitWait(reasonInitializing, "Restarting initialization with an empty volume."))
		if in.isRestoring() {
			in.cluster.Status.Restore = &v1alpha1.RestoreStatus{}
		}
		return in.deleteVolumeAndPod(ctx, in.observed.workloadState, first)
	}
	if in.isRestoring() {
		if mustWait, err := in.reconcileRestorePod(ctx, first); mustWait || err != nil {
			return err
		}
	}
	if isNew && usesOperatorInit(in.cluster) {
		return in.reconcileOperatorInit(ctx, first)
	}
	if len(in.observed.voterPodNames()) == 0 {
		in.markUnreachable(first, nil)
	}
	uninitializedPod, uninitialized := "", 0
	for _, name := range in.observed.voterPodNames() {
		pod := in.observed.pods[name]
		if failure := parseSelfInitFailure(pod); failure != nil && isNew {
			in.recordInitFailure(failure)
			return nil
		}
		health, err := in.connector.readHealth(ctx, name)
		switch {
		case err != nil:
			in.markUnreachable(name, err)
		case health.Initialized && !health.Sealed && in.isRestoring():
			return in.reconcileRestore(ctx, first, health)
		case health.Initialized && !health.Sealed:
			return in.completeInitialization(ctx, health)
		case !health.Initialized:
			uninitializedPod = name
			uninitialized++
			in.markInitializing("%s is not initialized yet.", name)
		default:
			in.markInitializing("%s is sealed. If this persists, auto-unseal (spec.seal) is failing; check the pod's log.", name)
		}
	}
	// Suggest deletion only if every node is uninitialized. An unreachable or sealed node may hold
	// the only copy of the data.
	voters := ordinalRange(in.observed.voters).Size
	allEmpty := voters > 0 && uninitialized >= voters
	if allEmpty && !isNew && in.now().Sub(in.observed.pods[uninitializedPod].CreationTimestamp.Time) > time.Minute {
		in.markFalse(v1alpha1.ConditionInitialized, reasonVolumesUninitialized,
			"The existing PVCs, such as %s, contain no OpenBao data. If there is no data to restore, "+
				"delete the PVCs and StatefulSet %s to initialize a new cluster.", render.PVCName(uninitializedPod), in.cluster.Name)
	}
	return nil
}

// markUnreachable reports that initialization is waiting for a pod, with the cause if it is known.
func (in *initializer) markUnreachable(name string, err error) {
	if pod := in.observed.pods[name]; pod != nil && isPodReady(pod) { // The kubelet can reach the pod.
		in.markInitializing("%s is ready, but the controller cannot reach it: %s.", name, formatError(err))
		return
	}
	in.markInitializing("%s is not responding yet%s.", name, in.observed.podProblemSuffix())
}

// markInitializing reports initialization progress. A recorded failure takes precedence.
func (in *initializer) markInitializing(format string, args ...any) {
	if in.cluster.Status.InitializationFailure != nil {
		in.markInitFailed()
		return
	}
	in.markFalse(v1alpha1.ConditionInitialized, reasonInitializing, format, args...)
}

// completeInitialization removes the initialize stanza, verifies the removal with an uncached read
// and only then sets status.initialized, which allows more nodes to start.
func (in *initializer) completeInitialization(ctx context.Context, health *api.HealthResponse) error {
	c := in.cluster
	existing := ordinalRange(in.observed.voters)
	if err := in.writer.Apply(ctx, render.InitConfigMap(c, render.DesiredState{
		InitConfig:   render.EmptyInitConfig,
		StartOrdinal: existing.Start,
		Voters:       existing.Size,
	})); err != nil {
		return err
	}
	configMap := &corev1.ConfigMap{}
	if err := in.apiReader.Get(ctx, objectKey(c.Namespace, render.InitConfigMapName(c)), configMap); err != nil {
		return fmt.Errorf("reading ConfigMap %s again: %w", render.InitConfigMapName(c), err)
	}
	for file, text := range configMap.Data {
		if text != render.EmptyInitConfig {
			return fmt.Errorf("ConfigMap %s still has an initialize stanza in %s", configMap.Name, file)
		}
	}
	c.Status.Initialized, c.Status.ClusterID = true, health.ClusterID
	c.Status.InitializationFailure = nil
	c.Status.SelfInitialized = c.Spec.Init.Mode != v1alpha1.InitOperator
	log.FromContext(ctx).Info("OpenBao is initialized", "clusterID", health.ClusterID)
	return nil
}

// These patterns match OpenBao's output after self-initialization fails. The output contains the
// names of the block and the request, but not the request data.
var (
	failedRequestPattern = regexp.MustCompile(`(?s)request\.\[(\S+) \(\d+\)\]: (.+?)(?:\n\s*\n|$)`)
	failedStartPattern   = regexp.MustCompile(`failed to initialize:[^\n]*|self-initialization failed`)
)

// parseSelfInitFailure extracts a self-initialization failure from the termination messages of a
// pod. It returns nil if they contain none.
func parseSelfInitFailure(pod *corev1.Pod) *v1alpha1.InitializationFailure {
	output := ""
	for _, c := range pod.Status.ContainerStatuses {
		for _, t := range []*corev1.ContainerStateTerminated{c.LastTerminationState.Terminated, c.State.Terminated} {
			if t != nil && c.Name == render.ContainerName {
				output += t.Message + "\n\n"
			}
		}
	}
	// OpenBao prints the error twice, the second time without log formatting.
	if matches := failedRequestPattern.FindAllStringSubmatch(output, -1); len(matches) > 0 {
		last := matches[len(matches)-1]
		return &v1alpha1.InitializationFailure{Request: last[1], Message: strings.Join(strings.Fields(last[2]), " ")}
	}
	if message := failedStartPattern.FindString(output); message != "" {
		return &v1alpha1.InitializationFailure{Message: message}
	}
	return nil
}

// recordInitFailure stores a failure in the status. OpenBao identifies the failed request only on its
// first start, so the generic error of a later start does not overwrite a recorded failure.
func (in *initializer) recordInitFailure(failure *v1alpha1.InitializationFailure) {
	if in.cluster.Status.InitializationFailure == nil || failure.Request != "" {
		in.cluster.Status.InitializationFailure = failure
	}
	in.markInitFailed()
}

// markInitFailed reports the recorded failure and the command that retries initialization.
func (in *initializer) markInitFailed() {
	failure := in.cluster.Status.InitializationFailure
	cause := formatMessage(failure.Message)
	if failure.Request != "" {
		cause = fmt.Sprintf("the request %s failed: %s", failure.Request, cause)
	}
	in.markFalse(v1alpha1.ConditionInitialized, reasonInitializationFailed,
		"OpenBao failed to initialize: %s. The volume contains no data and cannot be reused. Fix spec.init, "+
			"then run `kubectl -n %s annotate pvc %s %s=yes`.",
		cause, in.cluster.Namespace, render.PVCName(render.PodName(in.cluster, 0)), AnnotationReplace)
}
