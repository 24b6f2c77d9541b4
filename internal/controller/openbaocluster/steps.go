package openbaocluster

import (
	"context"
	"errors"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
)

// runSteps runs the reconciliation steps in order. After the prerequisites, errors are collected, so
// that a failed step does not block the steps that do not depend on it. It returns the latest
// observation and the state of the rollout, which are valid even with an error.
func (sc *clusterScope) runSteps(ctx context.Context) (observedState, rolloutState, error) {
	c := sc.cluster
	workloads, err := sc.observe(ctx)
	observed := observedState{workloadState: workloads}
	if err != nil {
		return observed, rolloutState{}, err
	}
	if c.Spec.Paused {
		observed, err = sc.reconcilePaused(ctx, workloads)
		return observed, rolloutState{}, err
	}
	planner := newInitPlanner(sc, workloads)
	if met, err := planner.reconcilePrerequisites(ctx); !met {
		return observed, rolloutState{}, err
	}
	errs := []error{
		sc.reconcileFinalizer(ctx, c.Spec.DeletionPolicy == v1alpha1.DeletionDeleteVolumes),
		sc.restoreSelectorLabels(ctx, workloads),
	}

	tls, err := newTLSReconciler(sc, workloads).reconcile(ctx)
	errs = append(errs, err)
	if tls.data == nil && workloads.voters == nil {
		return observed, rolloutState{}, errors.Join(errs...) // Pods cannot start without a certificate.
	}

	var seal *validatedSeal
	var restartsBlocked string
	if c.Status.Initialized { // Until then, the seal is one of the planner's prerequisites.
		seal, err = newSealValidator(sc, workloads).reconcile(ctx)
		errs = append(errs, err)
		restartsBlocked = findRestartBlocker(c, tls, seal, sc.now())
	}

	plan, err := planner.reconcile(ctx)
	errs = append(errs, err)
	if plan.desired != nil && c.Status.Initialized {
		plan.desired.BlockEvictions = !sc.canEvictedVoterStart(ctx, workloads, tls, seal)
	}
	observed, rollout, err := newWorkloadReconciler(sc, tls, plan, restartsBlocked).reconcile(ctx, workloads)
	errs = append(errs, err, sc.reconcileStorage(ctx, observed.workloadState))

	connector := newConnector(sc, tls)
	if !c.Status.Initialized {
		errs = append(errs, newInitializer(sc, connector, observed, plan.phase).reconcile(ctx))
	}
	// The initializer may have just set status.initialized. After a step-down, the remaining steps
	// would fail until the election is over.
	if !c.Status.Initialized || rollout.steppedDown {
		return observed, rollout, errors.Join(append(errs, sc.deleteLingeringJobs(ctx))...)
	}

	if needsRaftObservation(c, observed) {
		observed = connector.observeRaft(ctx, observed.workloadState)
	}
	errs = append(errs, sc.reconcileAutopilot(ctx, connector, observed))
	newPolicyReconciler(sc, connector, observed).reconcile(ctx)
	errs = append(errs, newBackupReconciler(sc, tls, observed).reconcile(ctx))
	errs = append(errs, newDrillReconciler(sc, connector, observed, seal, rollout).reconcile(ctx))
	if seal != nil {
		errs = append(errs, newSealReconciler(sc, tls, observed, *seal, rollout.complete).reconcile(ctx))
	}
	errs = append(errs, newPrerequisiteReconciler(sc, tls, observed).reconcile(ctx), sc.deleteLingeringJobs(ctx))
	return observed, rollout, errors.Join(errs...)
}

// needsRaftObservation reports whether to query the nodes before the steps that need a leader.
// Autopilot makes another attempt to find one, except during an upgrade. The policies need one
// attempt, which is missing if initialization has just completed or the workloads failed early.
func needsRaftObservation(c *v1alpha1.OpenBaoCluster, observed observedState) bool {
	return observed.raft == nil && (c.Status.Upgrade == nil || c.Spec.ReconcilePolicies && observed.health == nil)
}

// reconcilePaused refreshes the status and the disruption budget of a paused cluster, and changes nothing
// else. It returns the latest observation, which is valid even with an error.
func (sc *clusterScope) reconcilePaused(ctx context.Context, workloads workloadState) (observedState, error) {
	if !sc.cluster.Status.Initialized {
		return observedState{workloadState: workloads}, nil
	}
	tls, err := newTLSReconciler(sc, workloads).reconcilePaused(ctx)
	if err != nil {
		return observedState{workloadState: workloads}, err
	}
	observed := newConnector(sc, tls).observeRaft(ctx, workloads)
	sc.cluster.Status.Members = observed.members()
	sc.setRaftStatus(observed, tls, decide.Step{Converged: true}) // No change is planned while the cluster is paused.
	seal, sealErr := newSealValidator(sc, workloads).reconcile(ctx)
	return observed, errors.Join(
		sealErr,
		sc.reconcilePausedBudget(ctx, workloads, !sc.canEvictedVoterStart(ctx, workloads, tls, seal)),
		newPrerequisiteReconciler(sc, tls, observed).reconcile(ctx),
		newBackupReconciler(sc, tls, observed).reconcile(ctx),
	)
}
