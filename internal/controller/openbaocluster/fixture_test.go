package openbaocluster

import (
	"context"
	"time"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// resetObserved discards the observed state. The new one follows changes to the fixture's clock.
func (rc *reconciliation) resetObserved() {
	rc.observed = observedState{workloadState: workloadState{cluster: rc.cluster, now: func() time.Time { return rc.now() }}}
}

// refreshWorkloads observes the objects in the fake client and keeps the Raft state.
func (rc *reconciliation) refreshWorkloads(ctx context.Context) error {
	workloads, err := rc.observe(ctx)
	workloads.now = rc.observed.now
	rc.observed.workloadState = workloads
	return err
}

func (rc *reconciliation) backups() *backupReconciler {
	return newBackupReconciler(rc, rc.tls, rc.observed)
}

func (rc *reconciliation) initPlanner() *initPlanner {
	return newInitPlanner(rc, rc.observed.workloadState)
}

func (rc *reconciliation) initializer() *initializer {
	return newInitializer(rc, rc.connector(), rc.observed, rc.initPhase)
}

// reconcileInitPlan returns the desired state of the plan and keeps its phase for later steps.
func (rc *reconciliation) reconcileInitPlan(ctx context.Context) (*render.DesiredState, error) {
	plan, err := rc.initPlanner().reconcile(ctx)
	rc.initPhase = plan.phase
	return plan.desired, err
}

// reconcileTLS keeps the step's result for later steps.
func (rc *reconciliation) reconcileTLS(ctx context.Context) (err error) {
	rc.tls, err = newTLSReconciler(rc, rc.observed.workloadState).reconcile(ctx)
	return err
}

func (rc *reconciliation) policies() *policyReconciler {
	return newPolicyReconciler(rc, rc.connector(), rc.observed)
}

func (rc *reconciliation) prerequisites() *prerequisiteReconciler {
	return newPrerequisiteReconciler(rc, rc.tls, rc.observed)
}

// reconcileUpgrade returns the effective cluster and keeps the reason for a blocked upgrade.
func (rc *reconciliation) reconcileUpgrade(ctx context.Context) (*v1alpha1.OpenBaoCluster, error) {
	decision, err := newUpgradeReconciler(rc, rc.tls, rc.observed).reconcile(ctx)
	rc.upgradeBlocked = decision.blocked
	return decision.effective, err
}

func (rc *reconciliation) membership() *membershipReconciler {
	return newMembershipReconciler(rc, rc.connector(), rc.observed)
}

func (rc *reconciliation) rolloutPlanner() *rolloutPlanner {
	return newRolloutPlanner(rc, rc.tls, rc.observed, rc.initPhase, rc.revisions, rc.restartsBlocked, rc.upgradeBlocked)
}

func (rc *reconciliation) objects() *objectReconciler {
	return newObjectReconciler(rc, rc.observed, rc.revisions, rc.restartsBlocked)
}

func (rc *reconciliation) summarizeStatus(err error) {
	newStatusSummarizer(rc, rc.observed, dependentNodes{}, rc.upgradeBlocked).summarize(err)
}
