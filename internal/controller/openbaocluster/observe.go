package openbaocluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// AnnotationReplace with the value "yes" on a data PVC declares that the volume's data is
// lost or disposable. The controller deletes the volume, and the node restarts with an empty one.
const AnnotationReplace = "kms.baokms.io/replace"

func isMarkedForReplacement(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc.Annotations[AnnotationReplace] == "yes"
}

// raftDetectionDelay is how long the leader may take to detect that a node stopped or restarted.
// spec.autopilot.lastContactThreshold applies instead if it is longer.
const raftDetectionDelay = 10 * time.Second

// workloadState holds the cluster's StatefulSets, pods and PVCs. Its methods perform no I/O.
type workloadState struct {
	cluster              *v1alpha1.OpenBaoCluster
	now                  func() time.Time
	voters, readReplicas *appsv1.StatefulSet // nil if the StatefulSet does not exist
	pods                 map[string]*corev1.Pod
	pvcs                 map[string]*corev1.PersistentVolumeClaim
}

// observe reads the cluster's StatefulSets, pods and PVCs. It bypasses the cache until the cluster
// is known to be initialized.
func (sc *clusterScope) observe(ctx context.Context) (workloadState, error) {
	reader := client.Reader(sc.client)
	if !sc.cluster.Status.Initialized {
		reader = sc.apiReader
	}
	return sc.readWorkloads(ctx, reader, workloadState{cluster: sc.cluster, now: sc.now})
}

// readWorkloads returns a copy of w with the objects that reader finds. The result is valid even
// with an error.
func (sc *clusterScope) readWorkloads(ctx context.Context, reader client.Reader, w workloadState) (workloadState, error) {
	targets := map[string]**appsv1.StatefulSet{
		render.VotersName(sc.cluster):       &w.voters,
		render.ReadReplicasName(sc.cluster): &w.readReplicas,
	}
	for name, target := range targets {
		set := &appsv1.StatefulSet{}
		switch err := reader.Get(ctx, objectKey(sc.cluster.Namespace, name), set); {
		case err == nil && sc.writer.Owns(set):
			*target = set
		case client.IgnoreNotFound(err) != nil:
			return w, fmt.Errorf("reading StatefulSet %s: %w", name, err)
		}
	}
	options := []client.ListOption{client.InNamespace(sc.cluster.Namespace), client.MatchingLabels{render.LabelCluster: sc.cluster.Name}}
	pods, pvcs := &corev1.PodList{}, &corev1.PersistentVolumeClaimList{}
	if err := reader.List(ctx, pods, options...); err != nil {
		return w, fmt.Errorf("listing pods: %w", err)
	}
	if err := reader.List(ctx, pvcs, options...); err != nil {
		return w, fmt.Errorf("listing PVCs: %w", err)
	}
	w.pods, w.pvcs = map[string]*corev1.Pod{}, map[string]*corev1.PersistentVolumeClaim{}
	for i, pod := range pods.Items {
		if w.isNodeName(pod.Name) {
			w.pods[pod.Name] = &pods.Items[i]
		}
	}
	for i, pvc := range pvcs.Items {
		if pod, isData := strings.CutPrefix(pvc.Name, render.PVCName("")); isData && w.isNodeName(pod) {
			w.pvcs[pvc.Name] = &pvcs.Items[i]
		}
	}
	return w, sc.addUnlabeledMembers(ctx, w)
}

// isNodeName reports whether pod is the name of a voter or read replica. The cluster label alone is
// not sufficient, because users may add it to their own objects.
func (w workloadState) isNodeName(pod string) bool {
	_, voter := render.VoterOrdinal(w.cluster, pod)
	return voter || w.readReplicaOrdinal(pod) >= 0
}

// getSecret reads a Secret from the cache, or from the API server because user-provided Secrets are
// not cached.
func (sc *clusterScope) getSecret(ctx context.Context, name string) (*corev1.Secret, error) {
	s, key := &corev1.Secret{}, objectKey(sc.cluster.Namespace, name)
	err := sc.client.Get(ctx, key, s)
	if apierrors.IsNotFound(err) {
		err = sc.apiReader.Get(ctx, key, s)
	}
	return s, err
}

func (w workloadState) hasReadyVoter() bool {
	return slices.ContainsFunc(w.voterPodNames(), func(pod string) bool { return isPodReady(w.pods[pod]) })
}

// voterPodNames returns the sorted names of the observed voter pods.
func (w workloadState) voterPodNames() []string {
	var names []string
	for name := range w.pods {
		if _, voter := render.VoterOrdinal(w.cluster, name); voter {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// membershipState converts the observed state to the input of decide.Next. restartsBlocked is
// the reason why no node may be restarted, removed or added, if any.
func (o observedState) membershipState(revisions revisions, restartsBlocked string) decide.State {
	s := decide.State{Desired: o.desiredVoters(), Current: ordinalRange(o.voters), HasLeader: o.raft != nil}
	s.Blocked, s.Unproven = restartsBlocked, revisions.isUnproven()
	s.Rejected = s.Unproven && hasLeaderTransferFailed(o.cluster)
	s.DesiredReadReplicas = int(o.cluster.Spec.ReadReplicas.Replicas)
	available := findCondition(o.cluster.Status.Conditions, v1alpha1.ConditionAvailable)
	s.ElectionStalled = available.Status == metav1.ConditionFalse && available.Reason != reasonServiceUnreachable &&
		o.now().Sub(available.LastTransitionTime.Time) > recoveryGracePeriod
	voters, replicas := map[int]*decide.Node{}, map[int]*decide.Node{}
	node := func(name string) (*decide.Node, *appsv1.StatefulSet) {
		nodes, set := voters, o.voters
		i, isVoter := render.VoterOrdinal(o.cluster, name)
		if !isVoter {
			nodes, set, i = replicas, o.readReplicas, o.readReplicaOrdinal(name)
		}
		if nodes[i] == nil {
			nodes[i] = &decide.Node{Ordinal: i}
		}
		return nodes[i], set
	}
	for name, pod := range o.pods {
		n, set := node(name)
		pvc := o.pvcs[render.PVCName(name)]
		n.HasPod, n.Ready, n.Terminating = true, isPodReady(pod), !pod.DeletionTimestamp.IsZero()
		n.Stable, n.Starting = o.isPodStable(pod), o.isPodStarting(pod)
		n.Updated, n.LastGood = revisions.isUpdated(pod.ObjectMeta), revisions.isLastGood(pod.ObjectMeta)
		n.Unverified = n.Updated && o.isVersionUnverified(pod, revisions)
		n.Outdated = revisions.isOutdated(pod, set) || pvc != nil && o.needsRestartForResize(pvc, pod)
	}
	for name, pvc := range o.pvcs {
		if o.isPVCPresent(pvc) {
			n, _ := node(name[len(render.PVCName("")):])
			n.HasVolume, n.Replace = true, isMarkedForReplacement(pvc)
		}
	}
	if raft := o.raft; raft != nil {
		for id, server := range raft.Servers {
			n, _ := node(id)
			n.Peer, n.Voter, n.Healthy, n.Leader = true, slices.Contains(raft.Voters, id), server.Healthy, raft.Leader == id
		}
	}
	for _, n := range voters {
		s.Nodes = append(s.Nodes, *n)
	}
	for _, n := range replicas {
		s.ReadReplicas = append(s.ReadReplicas, *n)
	}
	return s
}

// isPVCPresent reports whether a PVC counts as existing. A terminating PVC still counts if it is
// marked for replacement and its pod is not deleted or is stuck terminating, so that an interrupted
// deleteVolumeAndPod is repeated.
func (w workloadState) isPVCPresent(pvc *corev1.PersistentVolumeClaim) bool {
	if pvc.DeletionTimestamp.IsZero() {
		return true
	}
	pod := w.pods[pvc.Name[len(render.PVCName("")):]]
	return isMarkedForReplacement(pvc) && pod != nil &&
		(pod.DeletionTimestamp.IsZero() || w.now().After(pod.DeletionTimestamp.Time))
}

// isStatusCurrent reports whether the StatefulSet controller has observed the latest spec. Only
// then does status.updateRevision identify the outdated pods.
func isStatusCurrent(set *appsv1.StatefulSet) bool {
	return set != nil && set.Status.ObservedGeneration == set.Generation && set.Status.UpdateRevision != ""
}

// isPodStable reports whether a pod has been ready long enough for its Raft health to be current.
func (w workloadState) isPodStable(pod *corev1.Pod) bool {
	readyFor := w.now().Sub(podCondition(pod, corev1.PodReady).LastTransitionTime.Time)
	return isPodReady(pod) && readyFor > max(raftDetectionDelay, w.cluster.Spec.Autopilot.LastContactThreshold.Duration)
}

func (w workloadState) isPodStarting(pod *corev1.Pod) bool {
	since := podCondition(pod, corev1.PodReady).LastTransitionTime
	if since.IsZero() {
		since = pod.CreationTimestamp
	}
	return !isPodReady(pod) && w.now().Sub(since.Time) < recoveryGracePeriod
}

func isPodReady(pod *corev1.Pod) bool {
	return podCondition(pod, corev1.PodReady).Status == corev1.ConditionTrue && pod.DeletionTimestamp.IsZero()
}

func podCondition(pod *corev1.Pod, conditionType corev1.PodConditionType) corev1.PodCondition {
	for _, c := range pod.Status.Conditions {
		if c.Type == conditionType {
			return c
		}
	}
	return corev1.PodCondition{}
}
