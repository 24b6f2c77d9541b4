package openbaocluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/hashicorp/hcl"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// initPhase identifies the initialization work of a reconciliation.
type initPhase int

const (
	// initInactive means that initialization is complete or blocked.
	initInactive initPhase = iota
	// initNewCluster means that pod 0 is initializing a new cluster.
	initNewCluster
	// initExistingData means that the pods are starting from the volumes of an existing cluster.
	initExistingData
)

// initWait holds the reason and message of a False Initialized condition.
type initWait struct{ reason, message string }

func newInitWait(reason, format string, args ...any) *initWait {
	return &initWait{reason: reason, message: fmt.Sprintf(format, args...)}
}

// resetInitCondition sets Initialized to False and discards the failure of any earlier attempt.
func (sc *clusterScope) resetInitCondition(wait *initWait) {
	sc.cluster.Status.InitializationFailure = nil
	sc.markFalse(v1alpha1.ConditionInitialized, wait.reason, "%s", wait.message)
}

// initPlan describes how to start a cluster that is uninitialized or has no observed PVCs.
type initPlan struct {
	phase initPhase
	// desired is nil if no objects may be applied.
	desired *render.DesiredState
	// wait is nil if the Initialized condition is left to the initializer.
	wait *initWait
}

// initPlanner decides whether a cluster may start, and from which data.
type initPlanner struct {
	*clusterScope
	observed workloadState
}

func newInitPlanner(sc *clusterScope, observed workloadState) *initPlanner {
	return &initPlanner{clusterScope: sc, observed: observed}
}

// reconcilePrerequisites reports whether the cluster is initialized or meets the prerequisites for
// that. If it does not, the Initialized condition or the error gives the cause.
func (p *initPlanner) reconcilePrerequisites(ctx context.Context) (bool, error) {
	if p.cluster.Status.Initialized {
		return true, nil
	}
	blocker, err := p.checkPrerequisites(ctx)
	if err != nil {
		return false, err
	}
	if blocker != nil {
		return false, p.reportInitBlocker(ctx, blocker)
	}
	return true, nil
}

// checkPrerequisites returns the first unmet prerequisite of an uninitialized cluster, or nil.
func (p *initPlanner) checkPrerequisites(ctx context.Context) (*initWait, error) {
	_, problem, err := newSealValidator(p.clusterScope, p.observed).checkSeal(ctx)
	if problem != nil || err != nil || p.observed.voters != nil {
		return problem, err
	}
	if err := decide.ValidateImage(p.cluster.Spec.Version, p.cluster.Spec.Image); err != nil {
		return newInitWait(reasonSpecInvalid, "%s.", capitalize(err.Error())), nil
	}
	if problem, err := p.checkAdminCASecret(ctx); problem != nil || err != nil {
		return problem, err
	}
	return p.checkStorageClass(ctx)
}

func (p *initPlanner) checkAdminCASecret(ctx context.Context) (*initWait, error) {
	const field = "spec.init.adminCASecretName"
	name := p.cluster.Spec.Init.AdminCASecretName
	if name == "" || len(p.observed.pvcs) > 0 || p.cluster.Spec.Init.Restore != nil {
		return nil, nil // Existing data already has an auth method for administrators.
	}
	data, problem, err := p.readRequiredSecret(ctx, field, name, certs.CA)
	if problem != nil || err != nil {
		return problem, err
	}
	if err := certs.ValidateAdminCA(data[certs.CA], p.now()); err != nil {
		return newInitWait(reasonSecretInvalid, "Key %s in Secret %s (%s) is invalid: %s.", certs.CA, name, field, err), nil
	}
	return nil, nil
}

// reconcile returns the plan and sets the Initialized condition, unless the plan leaves that to the
// initializer. With an error, the plan has no desired state, but its phase is valid.
func (p *initPlanner) reconcile(ctx context.Context) (initPlan, error) {
	c := p.cluster
	if c.Status.Initialized && len(p.observed.pvcs) > 0 {
		p.markTrue(v1alpha1.ConditionInitialized, reasonInitialized, "OpenBao is initialized with cluster ID %s.", c.Status.ClusterID)
		return initPlan{desired: &render.DesiredState{InitConfig: render.EmptyInitConfig}}, nil
	}
	evidence, err := p.readInitEvidence(ctx)
	if err != nil {
		return initPlan{}, err
	}
	plan, err := p.buildInitPlan(ctx, evidence)
	if err == nil && plan.phase == initNewCluster && p.observed.voters == nil {
		if plan.wait, err = p.reconcileBackupCheck(ctx); plan.wait != nil || err != nil {
			plan = initPlan{wait: plan.wait}
		}
	}
	if plan.wait != nil {
		p.resetInitCondition(plan.wait)
	}
	return plan, err
}

// buildInitPlan returns the plan for the given evidence. The plan's phase is valid even with an
// error, so that an initialization that has already started can still complete.
func (p *initPlanner) buildInitPlan(ctx context.Context, evidence decide.InitEvidence) (initPlan, error) {
	c := p.cluster
	decision, detail := decide.InitAction(evidence)
	if wait := p.checkInterruptedRestore(decision == decide.Initialize); wait != nil {
		return initPlan{wait: wait}, nil
	}
	switch decision {
	case decide.DataLost:
		wait := newInitWait(reasonDataLost,
			"Initialization is blocked because a cluster existed before: %s. If the volumes are recoverable, "+
				"restore the PVCs, such as %s-0; otherwise, "+
				"delete this OpenBaoCluster and its volumes, then restore a backup. See docs/openbao/restore.md.",
			detail, render.PVCName(c.Name))
		return initPlan{wait: wait}, nil
	case decide.Join:
		existing := ordinalRange(p.observed.voters)
		for _, name := range evidence.PVCs {
			if ordinal, ok := p.voterPVCOrdinal(name); ok {
				existing = existing.Union(decide.Range{Start: ordinal, Size: 1})
			}
		}
		return initPlan{
			phase:   initExistingData,
			desired: &render.DesiredState{StartOrdinal: existing.Start, Voters: max(1, existing.Size), InitConfig: render.EmptyInitConfig},
			wait:    newInitWait(reasonInitializing, "Starting from existing data: %s.", detail),
		}, nil
	}
	desired := &render.DesiredState{Voters: 1, InitConfig: render.OperatorInitConfig, Initializing: true}
	if !usesOperatorInit(p.cluster) {
		requests, err := p.buildInitRequests(ctx)
		if err != nil {
			return initPlan{phase: initNewCluster}, err
		}
		if desired.InitConfig, err = render.InitStanza(requests); err == nil {
			// A stanza that OpenBao cannot parse would make the volume unusable.
			_, err = hcl.Parse(desired.InitConfig)
		}
		if err != nil {
			wait := newInitWait(reasonSpecInvalid, "spec.init.requests cannot be converted to HCL: %s.", formatError(err))
			return initPlan{wait: wait}, nil
		}
	}
	return initPlan{phase: initNewCluster, desired: desired}, nil
}

// voterPVCOrdinal parses a PVC name. It returns false if the name is not that of a voter's data PVC.
func (p *initPlanner) voterPVCOrdinal(name string) (int, bool) {
	pod, isData := strings.CutPrefix(name, render.PVCName(""))
	ordinal, isVoter := render.VoterOrdinal(p.cluster, pod)
	return ordinal, isData && isVoter
}

// readInitEvidence looks for signs of an earlier initialization, bypassing the cache.
func (p *initPlanner) readInitEvidence(ctx context.Context) (decide.InitEvidence, error) {
	c := p.cluster
	latest := &v1alpha1.OpenBaoCluster{}
	if err := p.apiReader.Get(ctx, client.ObjectKeyFromObject(c), latest); err != nil {
		return decide.InitEvidence{}, fmt.Errorf("reading the latest OpenBaoCluster: %w", err)
	}
	evidence := decide.InitEvidence{Initialized: latest.Status.Initialized, HasStatefulSet: p.observed.voters != nil, UID: string(c.UID)}
	marker := &corev1.ConfigMap{}
	if err := p.apiReader.Get(ctx, objectKey(c.Namespace, render.InitConfigMapName(c)), marker); client.IgnoreNotFound(err) != nil {
		return evidence, fmt.Errorf("reading ConfigMap %s: %w", render.InitConfigMapName(c), err)
	}
	evidence.MarkerUID = marker.Annotations[render.AnnotationInitMarker]

	pvcs := &corev1.PersistentVolumeClaimList{}
	if err := p.apiReader.List(ctx, pvcs, client.InNamespace(c.Namespace)); err != nil {
		return evidence, fmt.Errorf("listing PVCs: %w", err)
	}
	for _, pvc := range pvcs.Items {
		// Match by name, because a restored PVC may lack the labels.
		if _, ok := p.voterPVCOrdinal(pvc.Name); ok {
			evidence.PVCs = append(evidence.PVCs, pvc.Name)
		}
	}
	if len(evidence.PVCs) > 0 || evidence.MarkerUID != "" {
		return evidence, nil
	}

	volumes := &corev1.PersistentVolumeList{}
	if err := p.apiReader.List(ctx, volumes); err != nil {
		return evidence, fmt.Errorf("listing PersistentVolumes: %w", err)
	}
	for _, volume := range volumes.Items {
		ref := volume.Spec.ClaimRef
		if volume.Status.Phase != corev1.VolumeReleased || ref == nil || ref.Namespace != c.Namespace {
			continue
		}
		if _, ok := p.voterPVCOrdinal(ref.Name); ok {
			evidence.ReleasedPVs = append(evidence.ReleasedPVs, volume.Name)
		}
	}
	return evidence, nil
}
