package openbaocluster

import (
	"context"
	"maps"
	"slices"
	"strconv"

	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// trafficReconciler decides which pods receive traffic from clients and from other nodes.
type trafficReconciler struct {
	*clusterScope
	observed observedState
	phase    initPhase
}

func newTrafficReconciler(sc *clusterScope, observed observedState, phase initPhase) *trafficReconciler {
	return &trafficReconciler{clusterScope: sc, observed: observed, phase: phase}
}

// reconcile labels the pods that may serve clients and sets the inputs of the
// NetworkPolicies and the disruption budget in desired.
func (r *trafficReconciler) reconcile(ctx context.Context, desired *render.DesiredState) error {
	account, err := r.tokenSource.serviceAccount(ctx)
	if err != nil {
		return err
	}
	desired.ControllerNamespace = account.Namespace

	for name, serving := range decide.SelectEndpoints(r.observedEndpoints(), r.observed.hasHealthyQuorum()) {
		if err := r.setServingLabel(ctx, name, serving); err != nil {
			return err
		}
		if !serving {
			desired.Excluded = append(desired.Excluded, name)
		} else if !r.observed.hasJoined(name) { // The membership is unknown, for example because the status was lost.
			desired.Members = append(desired.Members, name)
		}
	}
	for _, member := range r.cluster.Status.Members {
		if r.observed.hasJoined(member.Name) && !r.observed.isAboutToBeEmptied(member.Name) {
			desired.Members = append(desired.Members, member.Name)
		}
	}
	slices.Sort(desired.Members)
	slices.Sort(desired.Excluded)
	return r.deleteDisabledNetworkPolicies(ctx)
}

// isAboutToBeEmptied reports whether a member's next pod will have an empty volume.
func (w workloadState) isAboutToBeEmptied(name string) bool {
	pod, pvc := w.pods[name], w.pvcs[render.PVCName(name)]
	return !pvc.DeletionTimestamp.IsZero() && (pod == nil || !pod.DeletionTimestamp.IsZero())
}

func (r *trafficReconciler) observedEndpoints() map[string]decide.Endpoint {
	endpoints := map[string]decide.Endpoint{}
	for name, pod := range r.observed.pods {
		endpoints[name] = decide.Endpoint{
			Identity: r.observed.podIdentity(name),
			Ready:    isPodReady(pod),
			Serving:  isLabeledAsServing(pod) && r.phase != initNewCluster,
			Joined:   r.observed.hasJoined(name),
			Healthy:  r.observed.isHealthyPeer(name),
		}
	}
	return endpoints
}

func (o observedState) isHealthyPeer(name string) bool {
	raft := o.raft
	return raft != nil && raft.Servers[name] != nil && raft.Servers[name].Healthy
}

// hasHealthyQuorum reports whether the leader considers a majority of the voters healthy. A new
// leader does not until it has received their heartbeats.
func (o observedState) hasHealthyQuorum() bool {
	if o.raft == nil {
		return false
	}
	healthy := 0
	for _, name := range o.raft.Voters {
		if o.isHealthyPeer(name) {
			healthy++
		}
	}
	return healthy > len(o.raft.Voters)/2
}

func (r *trafficReconciler) setServingLabel(ctx context.Context, name string, serving bool) error {
	pod, value := r.observed.pods[name], strconv.FormatBool(serving)
	if pod.Labels[render.LabelServing] == value || !pod.DeletionTimestamp.IsZero() {
		return nil
	}
	err := r.writer.Merge(ctx, pod, map[string]any{"metadata": map[string]any{"labels": map[string]any{render.LabelServing: value}}})
	if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
		return nil // The concurrent change triggers another reconciliation.
	}
	return err
}

func (r *trafficReconciler) deleteDisabledNetworkPolicies(ctx context.Context) error {
	if !r.cluster.Spec.NetworkPolicy.Disabled {
		return nil
	}
	for _, name := range render.NetworkPolicyNames(r.cluster) {
		if err := r.deleteIfOwned(ctx, &networkingv1.NetworkPolicy{}, name); err != nil {
			return err
		}
	}
	return nil
}

// markForeignPod sets RaftHealthy and returns true if a pod belongs to another OpenBao cluster. The
// controller does not replace the volume by itself, because it may hold that cluster's only data.
func (sc *clusterScope) markForeignPod(observed observedState) bool {
	for _, name := range slices.Sorted(maps.Keys(observed.health)) {
		if observed.podIdentity(name) == decide.IdentityForeign {
			sc.markFalse(v1alpha1.ConditionRaftHealthy, reasonForeignNode,
				"%s reports cluster ID %s instead of %s. It was initialized separately or has another cluster's volume. "+
					"To discard its data, run %s. See docs/openbao/troubleshoot.md.",
				name, observed.health[name].ClusterID, observed.clusterID, observed.replaceCommand(name))
			return true
		}
	}
	return false
}
