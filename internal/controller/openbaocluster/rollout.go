package openbaocluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// annotationAcceptRevision on an OpenBaoCluster declares the named revision good without proof. It
// has no effect unless it equals status.updateRevision.
const annotationAcceptRevision = "kms.baokms.io/accept-revision"

// recoveryGracePeriod is how long the kubelet may take to restart a container, or Raft to elect a
// leader, before the controller tries a different revision.
const recoveryGracePeriod = 30 * time.Second

// revisions holds the revisions that new pods can receive.
type revisions struct {
	// update is the desired revision.
	update render.Revision
	// lastGood is the most recent revision that a leader has run, or nil before the first leader.
	lastGood *render.Revision
}

func (r revisions) isUnproven() bool { return r.lastGood != nil && r.lastGood.Name != r.update.Name }

func (r revisions) isUpdated(pod metav1.ObjectMeta) bool {
	return pod.Annotations[render.AnnotationRevision] == r.update.Name
}

func (r revisions) isLastGood(pod metav1.ObjectMeta) bool {
	return r.lastGood == nil || pod.Annotations[render.AnnotationRevision] == r.lastGood.Name
}

func (r revisions) hasUpdatedTemplate(set *appsv1.StatefulSet) bool {
	return set != nil && r.isUpdated(set.Spec.Template.ObjectMeta)
}

// isOutdated also detects template changes by other clients, such as kubectl rollout restart.
func (r revisions) isOutdated(pod *corev1.Pod, set *appsv1.StatefulSet) bool {
	return !r.isUpdated(pod.ObjectMeta) || !r.isUnproven() && r.hasUpdatedTemplate(set) && isStatusCurrent(set) &&
		pod.Labels[appsv1.ControllerRevisionHashLabelKey] != set.Status.UpdateRevision
}

// findRestartBlocker explains, in a lowercase clause, why a new pod would be unable to start or
// unseal. It returns an empty string if there is no such cause. While there is one, no node may be
// restarted, removed or added, because a running server may hold the last copy of a key in memory.
func findRestartBlocker(c *v1alpha1.OpenBaoCluster, tls tlsState, seal *validatedSeal, now time.Time) string {
	if seal == nil {
		return "a new pod might not unseal; see the SealReady condition"
	}
	if !tls.isUsable(c, now) {
		return "the serving certificate is unusable; see the TLSReady condition"
	}
	return ""
}

func (w workloadState) recordedLastGood() *render.Revision {
	return cmp.Or(render.LastGoodRevision(w.voters), render.LastGoodRevision(w.readReplicas))
}

// isUpdateProven reports whether the leader runs the desired revision. A healthy standby is not
// proof, because some faults appear only when a node becomes active.
func (o observedState) isUpdateProven(revisions revisions) bool {
	if o.raft == nil {
		return false
	}
	leader := o.pods[o.raft.Leader]
	if leader == nil || !revisions.isUpdated(leader.ObjectMeta) {
		return false
	}
	if revisions.lastGood == nil {
		return true
	}
	// A newer leader may have migrated the data, so no pod may return to the older version.
	isNewer := isOlderVersion(revisions.lastGood.Version(), o.reportedVersion(leader))
	return (isNewer || o.isPodStable(leader)) && !o.isVersionUnverified(leader, revisions)
}

// rolloutPlanner chooses the next change to the nodes and reports the progress of the rollout.
type rolloutPlanner struct {
	*clusterScope
	tls       tlsState
	observed  observedState
	phase     initPhase
	revisions revisions
	// restartsBlocked is the result of findRestartBlocker.
	restartsBlocked string
	upgradeBlocked  error
}

func newRolloutPlanner(
	sc *clusterScope, tls tlsState, observed observedState, phase initPhase, revisions revisions, restartsBlocked string, upgradeBlocked error,
) *rolloutPlanner {
	return &rolloutPlanner{
		clusterScope:    sc,
		tls:             tls,
		observed:        observed,
		phase:           phase,
		revisions:       revisions,
		restartsBlocked: restartsBlocked,
		upgradeBlocked:  upgradeBlocked,
	}
}

// planNextStep chooses the next membership change, reports it in the status and sets the voter
// ordinals in desired. isComplete is true if no change remains and all members are healthy.
func (p *rolloutPlanner) planNextStep(desired *render.DesiredState) (step decide.Step, isComplete bool) {
	if !p.cluster.Status.Initialized {
		if p.observed.hasReadyVoter() {
			return decide.Step{}, false
		}
		return p.nextStepBeforeInit(), false
	}
	p.updateLeaderTransfer()
	step = p.limitStepDowns(decide.Next(p.observed.membershipState(p.revisions, p.restartsBlocked)))
	desired.StartOrdinal, desired.Voters = step.Ordinals.Start, step.Ordinals.Size
	isHealthy := p.setRaftStatus(p.observed, p.tls, step)
	p.completeUpgradeIfDone(step)
	p.setRolloutStatus(step)
	return step, step.Converged && isHealthy
}

// nextStepBeforeInit returns a Restart step for a failing pod whose spec has been corrected,
// because the OnDelete strategy does not replace it. It never restarts a running container that may
// be initializing the cluster.
func (p *rolloutPlanner) nextStepBeforeInit() decide.Step {
	step := decide.Next(p.observed.membershipState(p.revisions, p.restartsBlocked))
	if step.Action != decide.Restart {
		return decide.Step{}
	}
	for _, c := range p.observed.pods[render.PodName(p.cluster, step.Ordinal)].Status.ContainerStatuses {
		if p.phase == initNewCluster && c.Name == render.ContainerName && c.State.Running != nil {
			return decide.Step{}
		}
	}
	return step
}

// selectTemplates chooses the revision from which each StatefulSet creates pods.
func (p *rolloutPlanner) selectTemplates(desired *render.DesiredState, step decide.Step) {
	templates := decide.NextTemplates(p.observed.membershipState(p.revisions, p.restartsBlocked), step, decide.Templates{
		Voters:       p.revisions.hasUpdatedTemplate(p.observed.voters),
		ReadReplicas: p.revisions.hasUpdatedTemplate(p.observed.readReplicas),
	})
	desired.LastGood, desired.UpdateVoters, desired.UpdateReadReplicas = p.revisions.lastGood, templates.Voters, templates.ReadReplicas
}

// reportedVersion returns the version that a pod reports, or an empty string.
func (o observedState) reportedVersion(pod *corev1.Pod) string {
	if health := o.health[pod.Name]; health != nil {
		return health.Version
	}
	return ""
}

func (o observedState) hasWrongVersion(pod *corev1.Pod) bool {
	return decide.IsDifferentRelease(o.reportedVersion(pod), pod.Annotations[render.AnnotationVersion])
}

func (o observedState) isVersionUnverified(pod *corev1.Pod, revisions revisions) bool {
	return o.hasWrongVersion(pod) || revisions.isUnproven() && o.reportedVersion(pod) == ""
}

// findPod returns the first pod, in name order, that satisfies predicate, or nil.
func (w workloadState) findPod(predicate func(*corev1.Pod) bool) *corev1.Pod {
	for _, name := range slices.Sorted(maps.Keys(w.pods)) {
		if pod := w.pods[name]; predicate(pod) {
			return pod
		}
	}
	return nil
}

// setRolloutStatus sets the UpToDate condition.
func (p *rolloutPlanner) setRolloutStatus(step decide.Step) {
	upgrade, transfer := p.cluster.Status.Upgrade, p.cluster.Status.LeaderTransfer
	outdated := p.observed.findPod(func(pod *corev1.Pod) bool { return !p.revisions.isUpdated(pod.ObjectMeta) })
	mismatched := p.observed.findPod(func(pod *corev1.Pod) bool {
		return p.revisions.isUpdated(pod.ObjectMeta) && p.observed.hasWrongVersion(pod)
	})
	switch {
	case p.upgradeBlocked != nil:
		p.markFalse(v1alpha1.ConditionUpToDate, reasonUpgradeBlocked, "%s.", capitalize(p.upgradeBlocked.Error()))
	case mismatched != nil:
		p.markFalse(v1alpha1.ConditionUpToDate, reasonVersionMismatch,
			"%s runs OpenBao %s from image %s, but %s was requested. Correct spec.image or spec.version; see docs/openbao/upgrade.md.",
			mismatched.Name, p.observed.reportedVersion(mismatched), mismatched.Annotations[render.AnnotationImage],
			mismatched.Annotations[render.AnnotationVersion])
	case hasLeaderTransferFailed(p.cluster):
		p.markFalse(v1alpha1.ConditionUpToDate, reasonLeaderTransferFailed,
			"%s stepped down, but no other voter became the active node, so the last good revision stays in use. "+
				"Check the voters' logs, then correct or revert the spec; see docs/openbao/upgrade.md.", transfer.From)
	case upgrade != nil && p.cluster.Spec.Snapshots != nil && !p.observed.isSpecVersionDeployed():
		p.markFalse(v1alpha1.ConditionUpToDate, reasonProgressing, "The upgrade to %s is waiting for snapshot Job %s-%s.",
			upgrade.To, render.SnapshotCronJobName(p.cluster), upgrade.Snapshot)
	case upgrade != nil || outdated != nil || p.revisions.isUnproven():
		p.markFalse(v1alpha1.ConditionUpToDate, reasonProgressing,
			"A rollout is in progress: %s%s.", cmp.Or(step.Message, "preparing the new revision"), p.observed.podProblemSuffix())
	default:
		p.markTrue(v1alpha1.ConditionUpToDate, reasonRolledOut, "All pods have revision %s.", p.revisions.update.Name)
	}
}
