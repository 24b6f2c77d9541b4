package openbaocluster

import (
	"context"
	"time"

	"k8s.io/client-go/tools/events"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// testReconciliation holds the values that runSteps passes from step to step, so that a test can
// arrange them and run a single step. Its methods construct each step from the current values.
type testReconciliation struct {
	*clusterScope
	observed        observedState
	tls             tlsState
	initPhase       initPhase
	revisions       revisions
	restartsBlocked string
	upgradeBlocked  error
}

// newOfflineReconciliation returns a reconciliation of c that has no Kubernetes client.
func newOfflineReconciliation(c *v1alpha1.OpenBaoCluster) *testReconciliation {
	rc := &testReconciliation{clusterScope: newClusterScope(&Reconciler{now: time.Now, recorder: events.NewFakeRecorder(9)}, c)}
	rc.resetObserved()
	return rc
}

// resetObserved discards the observed state. The new one follows changes to the fixture's clock.
func (rc *testReconciliation) resetObserved() {
	rc.observed = observedState{workloadState: workloadState{cluster: rc.cluster, now: func() time.Time { return rc.now() }}}
}

// refreshWorkloads observes the objects in the fake client and keeps the Raft state.
func (rc *testReconciliation) refreshWorkloads(ctx context.Context) error {
	workloads, err := rc.observe(ctx)
	workloads.now = rc.observed.now
	rc.observed.workloadState = workloads
	return err
}

func (rc *testReconciliation) connector() *connector {
	return newConnector(rc.clusterScope, rc.tls)
}

func (rc *testReconciliation) backups() *backupReconciler {
	return newBackupReconciler(rc.clusterScope, rc.tls, rc.observed)
}

func (rc *testReconciliation) initPlanner() *initPlanner {
	return newInitPlanner(rc.clusterScope, rc.observed.workloadState)
}

func (rc *testReconciliation) initializer() *initializer {
	return newInitializer(rc.clusterScope, rc.connector(), rc.observed, rc.initPhase)
}

// reconcileInitPlan returns the desired state of the plan and keeps its phase for later steps.
func (rc *testReconciliation) reconcileInitPlan(ctx context.Context) (*render.DesiredState, error) {
	plan, err := rc.initPlanner().reconcile(ctx)
	rc.initPhase = plan.phase
	return plan.desired, err
}

// reconcileTLS keeps the step's result for later steps.
func (rc *testReconciliation) reconcileTLS(ctx context.Context) (err error) {
	rc.tls, err = newTLSReconciler(rc.clusterScope, rc.observed.workloadState).reconcile(ctx)
	return err
}

func (rc *testReconciliation) reconcilePausedTLS(ctx context.Context) (err error) {
	rc.tls, err = newTLSReconciler(rc.clusterScope, rc.observed.workloadState).reconcilePaused(ctx)
	return err
}

func (rc *testReconciliation) policies() *policyReconciler {
	return newPolicyReconciler(rc.clusterScope, rc.connector(), rc.observed)
}

func (rc *testReconciliation) prerequisites() *prerequisiteReconciler {
	return newPrerequisiteReconciler(rc.clusterScope, rc.tls, rc.observed)
}

// reconcileUpgrade returns the effective cluster and keeps the reason for a blocked upgrade.
func (rc *testReconciliation) reconcileUpgrade(ctx context.Context) (*v1alpha1.OpenBaoCluster, error) {
	decision, err := newUpgradeReconciler(rc.clusterScope, rc.tls, rc.observed).reconcile(ctx)
	rc.upgradeBlocked = decision.blocked
	return decision.effective, err
}

func (rc *testReconciliation) membership() *membershipReconciler {
	return newMembershipReconciler(rc.clusterScope, rc.connector(), rc.observed)
}

func (rc *testReconciliation) rolloutPlanner() *rolloutPlanner {
	return newRolloutPlanner(rc.clusterScope, rc.tls, rc.observed, rc.initPhase, rc.revisions, rc.restartsBlocked, rc.upgradeBlocked)
}

func (rc *testReconciliation) objects() *objectReconciler {
	return newObjectReconciler(rc.clusterScope, rc.observed, rc.revisions, rc.restartsBlocked)
}

func (rc *testReconciliation) summarizeStatus(err error) {
	newStatusSummarizer(rc.clusterScope, rc.observed, dependentNodes{}, rc.upgradeBlocked).summarize(err)
}

// reconcileWorkloads plans initialization, reconciles the workloads and keeps the results.
func (rc *testReconciliation) reconcileWorkloads(ctx context.Context) error {
	plan, err := rc.initPlanner().reconcile(ctx)
	if err != nil {
		return err
	}
	observed, rollout, err := newWorkloadReconciler(rc.clusterScope, rc.tls, plan, rc.restartsBlocked).reconcile(ctx, rc.observed.workloadState)
	rc.observed, rc.upgradeBlocked = observed, rollout.upgradeBlocked
	return err
}

// runSteps runs all steps and keeps the results for summarizeStatus.
func (rc *testReconciliation) runSteps(ctx context.Context) error {
	observed, rollout, err := rc.clusterScope.runSteps(ctx)
	rc.observed, rc.upgradeBlocked = observed, rollout.upgradeBlocked
	return err
}
