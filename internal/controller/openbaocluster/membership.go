package openbaocluster

import (
	"cmp"
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

const removalPollInterval = 250 * time.Millisecond

// membershipReconciler restarts, replaces and removes nodes.
type membershipReconciler struct {
	*clusterScope
	connector *connector
	observed  observedState
}

func newMembershipReconciler(sc *clusterScope, connector *connector, observed observedState) *membershipReconciler {
	return &membershipReconciler{clusterScope: sc, connector: connector, observed: observed}
}

// reconcile performs the action that decide.Next chose for one node.
func (r *membershipReconciler) reconcile(ctx context.Context, step decide.Step) error {
	if step.Action == decide.NoAction {
		return nil
	}
	r.requeueSoon()
	name := render.PodName(r.cluster, step.Ordinal)
	r.recorder.Eventf(r.cluster, nil, corev1.EventTypeNormal, string(step.Action), "Voters", "%s.", capitalize(step.Message))
	switch step.Action {
	case decide.StepDown:
		err := r.connector.stepDown(ctx, r.observed, name)
		if err != nil {
			return fmt.Errorf("stepping down leader %s: %w", name, err)
		}
		r.recordStepDown(name)
	case decide.RemovePeer:
		// Mark the PVC first, because a removed peer can never rejoin with its old data.
		if pvc := r.observed.pvcs[render.PVCName(name)]; pvc != nil && !isMarkedForReplacement(pvc) {
			if err := r.writer.Annotate(ctx, pvc, AnnotationReplace, "yes"); err != nil {
				return err
			}
		}
		return r.removePeer(ctx, name)
	case decide.Restart:
		return r.writer.Delete(ctx, r.observed.pods[name])
	case decide.RestartReplica:
		return r.writer.Delete(ctx, r.observed.pods[fmt.Sprintf("%s-%d", render.ReadReplicasName(r.cluster), step.Ordinal)])
	case decide.DeleteVolume:
		return r.deleteVolumeAndPod(ctx, r.observed.workloadState, name)
	}
	return nil
}

// removePeer returns when the autopilot state shows the removal. OpenBao refreshes that state only every
// two seconds, and the next reconciliation would otherwise count the node and remove another one.
func (r *membershipReconciler) removePeer(ctx context.Context, id string) error {
	leader, err := r.connector.newLeaderClient(ctx, r.observed)
	if err == nil {
		_, err = leader.Logical().WriteWithContext(ctx, "sys/storage/raft/remove-peer", map[string]any{"server_id": id})
	}
	if err != nil {
		return fmt.Errorf("removing Raft peer %s: %w", id, err)
	}
	log.FromContext(ctx).Info("Removed Raft peer", "peer", id)
	var cause error
	err = wait.PollUntilContextTimeout(ctx, removalPollInterval, raftDetectionDelay, true, func(ctx context.Context) (bool, error) {
		state, err := leader.Sys().RaftAutopilotStateWithContext(ctx)
		if ctx.Err() == nil {
			cause = err
		}
		return err == nil && state != nil && state.Servers[id] == nil, nil
	})
	if err != nil {
		return fmt.Errorf("waiting for OpenBao to report the removal of Raft peer %s: %w", id, cmp.Or(cause, err))
	}
	return nil
}

// deleteVolumeAndPod deletes a node's volume and then its pod. If the node is still desired, the
// StatefulSet re-creates it with an empty volume.
func (sc *clusterScope) deleteVolumeAndPod(ctx context.Context, observed workloadState, name string) error {
	if pvc := observed.pvcs[render.PVCName(name)]; pvc != nil {
		if err := sc.deleteVolume(ctx, pvc); err != nil {
			return err
		}
	}
	pod := observed.pods[name]
	switch {
	case pod == nil:
		return nil
	case !pod.DeletionTimestamp.IsZero(): // The kubelet of a lost Node never confirms termination.
		return sc.writer.Delete(ctx, pod, client.GracePeriodSeconds(0))
	}
	return sc.writer.Delete(ctx, pod)
}

// deletePodsWithoutPVC deletes unscheduled pods whose PVC does not exist, so that the StatefulSet
// re-creates both. A volume replacement can leave such a pod behind, because an unscheduled pod does
// not protect its PVC and the StatefulSet controller does not watch PVCs.
func (r *membershipReconciler) deletePodsWithoutPVC(ctx context.Context) error {
	for name, pod := range r.observed.pods {
		if pod.Status.Phase != corev1.PodPending || pod.Spec.NodeName != "" || r.observed.pvcs[render.PVCName(name)] != nil {
			continue
		}
		err := r.apiReader.Get(ctx, objectKey(pod.Namespace, render.PVCName(name)), &corev1.PersistentVolumeClaim{})
		if apierrors.IsNotFound(err) {
			err = r.writer.Delete(ctx, pod)
		}
		if err != nil {
			return fmt.Errorf("re-creating the PVC of pod %s: %w", name, err)
		}
	}
	return nil
}

// nonVoter is the autopilot status of a server that does not vote.
const nonVoter = "non-voter"

// setRaftStatus sets the membership fields and the Available and RaftHealthy conditions from the
// observed Raft state and the next step. It reports whether RaftHealthy is True.
func (sc *clusterScope) setRaftStatus(observed observedState, tls tlsState, step decide.Step) (isHealthy bool) {
	c, raft := sc.cluster, observed.raft
	if raft == nil {
		c.Status.Voters, c.Status.Summary = nil, ""
		if findCondition(c.Status.Conditions, v1alpha1.ConditionAvailable).Reason == reasonServiceUnreachable {
			sc.removeCondition(v1alpha1.ConditionAvailable) // Its transition time must date the loss of the leader.
		}
		if tls.data == nil { // OpenBao may be healthy even though the controller cannot connect.
			for _, conditionType := range []string{v1alpha1.ConditionAvailable, v1alpha1.ConditionRaftHealthy} {
				sc.setCondition(conditionType, metav1.ConditionUnknown, reasonPending,
					"The controller cannot verify the nodes without the TLS Secret; see the TLSReady condition.")
			}
			return false
		}
		switch {
		case isUnauthorized(observed.raftErr):
			sc.markFalse(v1alpha1.ConditionAvailable, reasonControllerUnauthorized,
				"OpenBao denied the controller's request (%s). See docs/openbao/troubleshoot.md.",
				formatError(observed.raftErr))
		case observed.raftErr != nil:
			sc.markFalse(v1alpha1.ConditionAvailable, reasonNoLeader,
				"No leader is reachable, and OpenBao cannot accept writes without one: %s%s. See docs/openbao/recover-quorum.md.",
				formatError(observed.raftErr), observed.podProblemSuffix())
		default:
			sc.markFalse(v1alpha1.ConditionAvailable, reasonNoLeader, "No node is ready%s.", observed.podProblemSuffix())
		}
		if sc.markForeignPod(observed) {
			return false
		}
		detail := capitalize(cmp.Or(step.Message, "the Raft membership is unknown"))
		if u := c.Status.Upgrade; u != nil && u.From != u.To && c.Spec.Snapshots != nil && !observed.isSpecVersionDeployed() {
			detail += ". The upgrade is waiting for its snapshot; if a leader cannot be elected without the " +
				"upgrade, remove spec.snapshots"
		}
		sc.setCondition(v1alpha1.ConditionRaftHealthy, metav1.ConditionUnknown, reasonNoLeader, "%s.", detail)
		return false
	}
	voters := v1alpha1.Voters{
		Desired:          c.Spec.Replicas,
		Joined:           int32(len(raft.Voters)),
		FailureTolerance: int32(raft.FailureTolerance),
		Leader:           raft.Leader,
	}
	c.Status.ReadReplicas, c.Status.Version = 0, cmp.Or(observed.newestRunningVersion(), c.Status.Version)
	for id, s := range raft.Servers {
		_, voter := render.VoterOrdinal(c, id)
		switch {
		case voter && s.Healthy && s.Status != nonVoter:
			voters.Healthy++
		case !voter && s.Healthy:
			c.Status.ReadReplicas++
		}
	}
	c.Status.Voters, c.Status.Summary = &voters, fmt.Sprintf("%d/%d", voters.Healthy, voters.Desired)
	if observed.serviceErr == nil {
		sc.markTrue(v1alpha1.ConditionAvailable, reasonHasLeader, "%s is the leader.", raft.Leader)
	} else {
		sc.markFalse(v1alpha1.ConditionAvailable, reasonServiceUnreachable,
			"%s is the leader, but requests through Service %s fail: %s. Check the Service's events and endpoints; see "+
				"docs/openbao/troubleshoot.md.", raft.Leader, c.Name, formatError(observed.serviceErr))
	}
	if sc.markForeignPod(observed) {
		return false
	}
	switch {
	case voters.Healthy < voters.Desired:
		sc.markFalse(v1alpha1.ConditionRaftHealthy, reasonVotersMissing,
			"%s%s.", capitalize(cmp.Or(step.Message, "some voters are missing or unhealthy")), observed.podProblemSuffix())
	case !step.Converged:
		sc.markFalse(v1alpha1.ConditionRaftHealthy, reasonProgressing, "%s%s.", capitalize(step.Message), observed.podProblemSuffix())
	case c.Status.ReadReplicas < c.Spec.ReadReplicas.Replicas:
		sc.markFalse(v1alpha1.ConditionRaftHealthy, reasonReplicasMissing,
			"%d of %d read replicas are healthy%s.", c.Status.ReadReplicas, c.Spec.ReadReplicas.Replicas, observed.podProblemSuffix())
	default:
		sc.markTrue(v1alpha1.ConditionRaftHealthy, reasonVotersHealthy,
			"%d voters are healthy; the failure tolerance is %d.", voters.Healthy, voters.FailureTolerance)
		return true
	}
	return false
}
