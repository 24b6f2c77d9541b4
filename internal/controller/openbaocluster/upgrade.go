package openbaocluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// upgradeDecision selects the version and image that new pods may run.
type upgradeDecision struct {
	// effective is the cluster with the version and image of the spec once the rollout may proceed,
	// and with the deployed ones until then.
	effective *v1alpha1.OpenBaoCluster
	// blocked is the reason why the version in the spec cannot be rolled out, if any.
	blocked error
}

// upgradeReconciler decides when the rollout of a new version or image may start.
type upgradeReconciler struct {
	*clusterScope
	tls      tlsState
	observed observedState
}

func newUpgradeReconciler(sc *clusterScope, tls tlsState, observed observedState) *upgradeReconciler {
	return &upgradeReconciler{clusterScope: sc, tls: tls, observed: observed}
}

// reconcile returns the version and image that new pods may run.
func (r *upgradeReconciler) reconcile(ctx context.Context) (upgradeDecision, error) {
	switch {
	case r.cluster.Status.Initialized:
		return r.reconcileUpgrade(ctx)
	case r.observed.voters != nil && r.observed.hasReadyVoter():
		// A version change cannot be validated as an upgrade until status.initialized is set.
		return upgradeDecision{effective: r.observed.withDeployedVersion()}, nil
	}
	return upgradeDecision{effective: r.cluster}, nil
}

// reconcileUpgrade validates a version or image change, records it in status.upgrade and takes the
// pre-upgrade snapshot.
//
// The upgrade is recorded one reconciliation before any object changes, so that a restarted
// controller can resume it.
func (r *upgradeReconciler) reconcileUpgrade(ctx context.Context) (upgradeDecision, error) {
	c := r.cluster
	proceed := upgradeDecision{effective: c}
	if r.observed.isSpecVersionDeployed() || r.observed.isRollback() {
		return proceed, nil
	}
	hold, inProgress := upgradeDecision{effective: r.observed.withDeployedVersion()}, c.Status.Upgrade
	current := hold.effective.Spec.Version
	// The StatefulSet may have just been scaled down manually. The range is the same for any revision.
	old := r.observed.membershipState(revisions{}, "").RequiredRange()
	request := decide.Upgrade{
		From:         cmp.Or(r.observed.dataVersion(), current),
		To:           c.Spec.Version,
		Voters:       old.Size,
		Image:        c.Spec.Image,
		AcceptOutage: c.Spec.Upgrade.AcceptOutage || r.observed.findPod(r.observed.hasWrongVersion) != nil, // A correction needs no consent.
		SealHCL:      c.Spec.Seal.HCL,
	}
	if err := request.Validate(); err != nil {
		hold.blocked = fmt.Errorf("the cluster remains at OpenBao %s: %w", current, err)
		return hold, nil
	}
	if inProgress != nil && inProgress.To == c.Spec.Version {
		// Skip the snapshot if the rollout has already started, or if only the image changes and
		// there is no leader: the new image may be the fix for the outage.
		if c.Spec.Snapshots == nil || current != inProgress.From || current == inProgress.To && r.observed.raft == nil {
			return proceed, nil
		}
		if r.observed.raft == nil {
			return hold, nil
		}
		for _, pod := range r.observed.pods { // The Job cannot verify a pod that still uses the previous TLS Secret.
			if render.MountedTLSSecret(pod.Spec) != render.TLSSecretName(r.tls.withEffectiveSecret(c)) {
				r.requeueSoon()
				return hold, nil
			}
		}
		job, err := r.ensureSnapshotJob(ctx, r.tls, inProgress.Snapshot)
		if err != nil {
			return hold, err
		}
		finishedAt, succeeded := jobResult(job)
		if succeeded {
			return proceed, nil
		}
		if finishedAt.IsZero() {
			r.requeueSoon()
		} else {
			hold.blocked = fmt.Errorf("the cluster remains at OpenBao %s: the pre-upgrade snapshot failed; "+
				"inspect Job %s, then delete it to retry", current, job.Name)
		}
		return hold, nil
	}
	r.requeueSoon()
	if inProgress != nil { // The target version changed during the upgrade.
		inProgress.To = c.Spec.Version
		return hold, nil
	}
	next := &v1alpha1.UpgradeStatus{
		From:         current,
		To:           c.Spec.Version,
		Strategy:     c.Spec.Upgrade.Strategy,
		StartOrdinal: int32(old.Start),
		Voters:       int32(old.Size),
		Snapshot:     fmt.Sprintf("up-%d", r.now().Unix()), // Job names are limited to 63 characters.
	}
	if next.Strategy == v1alpha1.BlueGreen {
		if next.StartOrdinal -= next.Voters; next.StartOrdinal < 0 {
			next.StartOrdinal = int32(old.Start + old.Size)
		}
	}
	c.Status.Upgrade = next
	return hold, nil
}

// withDeployedVersion returns a copy of the cluster with the version and image of the voter
// StatefulSet, or of the read replica StatefulSet if the former was deleted. If neither exists,
// only status.version is known.
func (w workloadState) withDeployedVersion() *v1alpha1.OpenBaoCluster {
	c, set := w.cluster.DeepCopy(), cmp.Or(w.voters, w.readReplicas)
	if set != nil {
		annotations := set.Annotations
		if annotations[render.AnnotationVersion] == "" { // Another client removed the annotations.
			annotations = set.Spec.Template.Annotations
		}
		c.Spec.Version, c.Spec.Image = annotations[render.AnnotationVersion], annotations[render.AnnotationImage]
	} else if lastVersion := c.Status.Version; lastVersion != "" && lastVersion != c.Spec.Version {
		c.Spec.Version, c.Spec.Image = lastVersion, "" // spec.image belongs to a different version.
	}
	return c
}

// isSpecVersionDeployed reports whether the rollout of the spec's version and image has started.
func (w workloadState) isSpecVersionDeployed() bool {
	current := w.withDeployedVersion()
	return current.Spec.Version == w.cluster.Spec.Version && render.Image(current) == render.Image(w.cluster)
}

// isRollback reports whether a blue/green upgrade is being reverted to its original version, which
// is allowed until the first old node is removed.
func (w workloadState) isRollback() bool {
	u := w.cluster.Status.Upgrade
	return u != nil && u.Strategy == v1alpha1.BlueGreen && u.From != u.To && u.From == w.cluster.Spec.Version &&
		(w.isSpecVersionDeployed() || w.hasAllVolumes(w.preUpgradeVoters(u)))
}

// completeUpgradeIfDone clears status.upgrade and records an Event once the cluster has converged.
func (p *rolloutPlanner) completeUpgradeIfDone(step decide.Step) {
	u := p.cluster.Status.Upgrade
	if u == nil || !step.Converged || !isStatusCurrent(p.observed.voters) || !p.observed.isSpecVersionDeployed() {
		return
	}
	p.recorder.Eventf(p.cluster, nil, corev1.EventTypeNormal, "Upgraded", string(u.Strategy), "All nodes run OpenBao %s.",
		p.cluster.Spec.Version)
	p.cluster.Status.Upgrade = nil
	p.requeueSoon()
}

// preUpgradeVoters returns the ordinals of the voters that a blue/green upgrade replaces.
func (w workloadState) preUpgradeVoters(u *v1alpha1.UpgradeStatus) decide.Range {
	r := decide.Range{Start: int(u.StartOrdinal - u.Voters), Size: int(u.Voters)}
	if set := ordinalRange(w.voters); r.Start < set.Start {
		r.Start = int(u.StartOrdinal + u.Voters)
	}
	return r
}

// hasAllVolumes reports whether every voter in r has a PVC that is not marked for replacement. A
// PVC is marked before its node is removed from Raft, so true means that none has been removed.
func (w workloadState) hasAllVolumes(r decide.Range) bool {
	for i := range r.Size {
		pvc := w.pvcs[render.PVCName(render.PodName(w.cluster, r.Start+i))]
		if pvc == nil || isMarkedForReplacement(pvc) {
			return false
		}
	}
	return true
}

// dataVersion returns the version below which the cluster cannot be downgraded. Newer standbys do
// not count while the leader runs the last good version, because only a leader writes data.
func (o observedState) dataVersion() string {
	if raft, lastGood := o.raft, o.recordedLastGood(); raft != nil && lastGood != nil {
		if leader := raft.Servers[raft.Leader]; leader != nil && leader.Version == lastGood.Version() {
			return leader.Version
		}
	}
	return cmp.Or(o.newestRunningVersion(), o.cluster.Status.Version)
}

// newestRunningVersion returns the highest version among the healthy nodes, or an empty string if
// the Raft state is unavailable.
func (o observedState) newestRunningVersion() string {
	newest := ""
	if o.raft != nil {
		for _, s := range o.raft.Servers {
			if s.Healthy && (newest == "" || isOlderVersion(newest, s.Version)) {
				newest = s.Version
			}
		}
	}
	return newest
}

// ordinalRange returns the pod ordinals of a StatefulSet, which may be nil.
func ordinalRange(set *appsv1.StatefulSet) decide.Range {
	if set == nil {
		return decide.Range{}
	}
	r := decide.Range{Size: int(*set.Spec.Replicas)}
	if o := set.Spec.Ordinals; o != nil {
		r.Start = int(o.Start)
	}
	return r
}

// desiredVoters returns the desired voter ordinals. During an upgrade they come from status.upgrade
// instead of spec.replicas.
func (w workloadState) desiredVoters() decide.Range {
	u, set := w.cluster.Status.Upgrade, ordinalRange(w.voters)
	if u == nil {
		return decide.Range{Start: set.Start, Size: int(w.cluster.Spec.Replicas)}
	}
	next := decide.Range{Start: int(u.StartOrdinal), Size: int(u.Voters)}
	disjoint := next.Start >= set.Start+set.Size || next.Start+next.Size <= set.Start
	isOutdated := func(name string) bool {
		annotations := w.pods[name].Annotations
		return annotations[render.AnnotationVersion] != w.cluster.Spec.Version ||
			annotations[render.AnnotationImage] != render.Image(w.cluster)
	}
	switch {
	case u.Strategy != v1alpha1.BlueGreen: // A rolling update may need more voters to proceed.
		next.Size = max(next.Size, int(w.cluster.Spec.Replicas))
	case w.isRollback(),
		disjoint && !w.isSpecVersionDeployed(),                                              // New nodes would still run the old version.
		set == w.preUpgradeVoters(u) && !slices.ContainsFunc(w.voterPodNames(), isOutdated): // Reverted before any new node started.
		return w.preUpgradeVoters(u)
	}
	return next
}
