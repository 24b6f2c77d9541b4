package openbaocluster

import (
	"context"
	"errors"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

func objectKey(namespace, name string) client.ObjectKey {
	return client.ObjectKey{Namespace: namespace, Name: name}
}

// rolloutState describes the progress of a rollout to the steps that must not interfere with it.
type rolloutState struct {
	// upgradeBlocked is the reason why the version in the spec cannot be rolled out, if any.
	upgradeBlocked error
	// unproven is true if the desired revision differs from the last good one.
	unproven bool
	// complete is true if all nodes are healthy and run the desired revision.
	complete bool
	// steppedDown is true if this reconciliation made the leader step down.
	steppedDown bool
}

// workloadReconciler moves the pods and the Raft membership toward the spec.
type workloadReconciler struct {
	*clusterScope
	tls       tlsState
	connector *connector
	plan      initPlan
	// restartsBlocked is the result of findRestartBlocker.
	restartsBlocked string
}

func newWorkloadReconciler(sc *clusterScope, tls tlsState, plan initPlan, restartsBlocked string) *workloadReconciler {
	return &workloadReconciler{
		clusterScope:    sc,
		tls:             tls,
		connector:       newConnector(sc, tls),
		plan:            plan,
		restartsBlocked: restartsBlocked,
	}
}

// reconcile applies the cluster's objects and performs the next membership change. Each stage
// depends on the previous one, so it stops at the first error. It returns the latest observation
// and the state of the rollout, both of which reflect only the stages that have run.
func (r *workloadReconciler) reconcile(ctx context.Context, workloads workloadState) (observedState, rolloutState, error) {
	c, observed := r.cluster, observedState{workloadState: workloads}
	if r.plan.desired == nil {
		return observed, rolloutState{}, nil
	}
	authRequests, err := r.buildAuthRequests(ctx)
	if err != nil {
		return observed, rolloutState{}, err
	}
	desired := *r.plan.desired
	desired.AuthRequests, desired.ApprovalPolicy = authRequests, renderApprovalPolicy(r.managedPolicies())

	if c.Status.Initialized {
		observed = r.connector.observeRaft(ctx, workloads)
		c.Status.Members = observed.members()
	}
	if err := newTrafficReconciler(r.clusterScope, observed, r.plan.phase).reconcile(ctx, &desired); err != nil {
		return observed, rolloutState{}, err
	}

	upgrade, err := newUpgradeReconciler(r.clusterScope, r.tls, observed).reconcile(ctx)
	rollout := rolloutState{upgradeBlocked: upgrade.blocked}
	if err != nil {
		return observed, rollout, err
	}
	effective := r.tls.withEffectiveSecret(upgrade.effective)
	if desired.ManagerImage, err = r.managerImage(ctx); err != nil {
		return observed, rollout, err
	}
	observed, revisions, err := r.reconcileRevisions(ctx, observed, render.NewRevision(effective, desired))
	rollout.unproven = revisions.isUnproven()
	if err != nil {
		return observed, rollout, err
	}

	planner := newRolloutPlanner(r.clusterScope, r.tls, observed, r.plan.phase, revisions, r.restartsBlocked, upgrade.blocked)
	step, isComplete := planner.planNextStep(&desired)
	planner.selectTemplates(&desired, step)
	rollout.complete = isComplete

	objects := newObjectReconciler(r.clusterScope, observed, revisions, r.restartsBlocked)
	if applied, err := objects.reconcile(ctx, effective, desired); !applied {
		return observed, rollout, err
	}
	membership := newMembershipReconciler(r.clusterScope, r.connector, observed)
	if err := membership.reconcile(ctx, step); err != nil {
		return observed, rollout, err
	}
	rollout.steppedDown = step.Action == decide.StepDown
	err = errors.Join(membership.reconcileReadReplicaRemoval(ctx), membership.deletePodsWithoutPVC(ctx), objects.pruneServerConfigs(ctx))
	return observed, rollout, err
}

// reconcileRevisions returns the revisions and sets their status fields. It makes update the last
// good revision once that is proven. The returned observation replaces observed. Both results are
// valid even with an error.
func (r *workloadReconciler) reconcileRevisions(
	ctx context.Context, observed observedState, update render.Revision,
) (observedState, revisions, error) {
	current := revisions{update: update, lastGood: observed.recordedLastGood()}
	if current.isUnproven() {
		// A stale cache could hide the pod that is already trying the revision.
		var err error
		if observed.workloadState, err = r.readWorkloads(ctx, r.apiReader, observed.workloadState); err != nil {
			return observed, current, err
		}
		current.lastGood = observed.recordedLastGood()
	}
	if observed.isUpdateProven(current) || r.cluster.Annotations[annotationAcceptRevision] == update.Name {
		current.lastGood = &update
	}
	r.cluster.Status.UpdateRevision, r.cluster.Status.LastGoodRevision = update.Name, ""
	if current.lastGood != nil {
		r.cluster.Status.LastGoodRevision = current.lastGood.Name
	}
	return observed, current, nil
}
