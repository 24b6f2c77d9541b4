package openbaocluster

import (
	"context"
	"errors"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/apply"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

func objectKey(namespace, name string) client.ObjectKey {
	return client.ObjectKey{Namespace: namespace, Name: name}
}

// reconcileWorkloads applies the cluster's objects and performs the next membership change. Each
// stage depends on the previous one, so it stops at the first error.
func (rc *reconciliation) reconcileWorkloads(ctx context.Context) error {
	plan, err := newInitPlanner(rc, rc.observed.workloadState).reconcile(ctx)
	rc.initPhase = plan.phase
	desired := plan.desired
	if err != nil || desired == nil {
		return err
	}
	if desired.AuthRequests, err = rc.buildAuthRequests(ctx); err != nil {
		return err
	}
	desired.ApprovalPolicy = renderApprovalPolicy(rc.managedPolicies())

	if rc.cluster.Status.Initialized {
		rc.observed = rc.connector().observeRaft(ctx, rc.observed.workloadState)
		rc.cluster.Status.Members = rc.observed.members()
	}
	if err := newTrafficReconciler(rc, rc.observed, plan.phase).reconcile(ctx, desired); err != nil {
		return err
	}
	upgrade, err := newUpgradeReconciler(rc, rc.tls, rc.observed).reconcile(ctx)
	rc.upgradeBlocked = upgrade.blocked
	if err != nil {
		return err
	}
	effective := rc.tls.withEffectiveSecret(upgrade.effective)
	if !render.ReloadsCertificates(effective) {
		if desired.ReloaderImage, err = rc.managerImage(ctx); err != nil {
			return err
		}
	}
	if err := rc.reconcileRevisions(ctx, render.NewRevision(effective, *desired)); err != nil {
		return err
	}
	planner := newRolloutPlanner(rc, rc.tls, rc.observed, plan.phase, rc.revisions, rc.restartsBlocked, upgrade.blocked)
	step := planner.planNextStep(desired)
	planner.selectTemplates(desired, step)
	rc.rolledOut = step.Converged && meta.IsStatusConditionTrue(rc.cluster.Status.Conditions, v1alpha1.ConditionRaftHealthy)
	objects := newObjectReconciler(rc, rc.observed, rc.revisions, rc.restartsBlocked)
	if recreating, err := objects.reconcilePVCTemplates(ctx); recreating || err != nil {
		return err
	}

	err = objects.reconcile(ctx, effective, *desired)
	if _, ok := errors.AsType[*apply.OwnershipError](err); ok && !rc.cluster.Status.Initialized {
		// After initialization, Available reflects only the Raft state.
		rc.markFalse(v1alpha1.ConditionAvailable, reasonOwnershipConflict, "%s.", formatError(err))
		return nil
	}
	if err != nil {
		return err
	}
	objects.clearOwnershipConflict()
	membership := newMembershipReconciler(rc, rc.connector(), rc.observed)
	if err := membership.reconcile(ctx, step); err != nil {
		return err
	}
	rc.steppedDown = step.Action == decide.StepDown
	return errors.Join(membership.reconcileReadReplicaRemoval(ctx), membership.deletePodsWithoutPVC(ctx), objects.pruneServerConfigs(ctx))
}

func (w workloadState) hasReadyVoter() bool {
	return slices.ContainsFunc(w.voterPodNames(), func(pod string) bool { return isPodReady(w.pods[pod]) })
}
