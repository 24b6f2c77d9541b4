package openbaocluster

import (
	"context"
	"slices"

	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// canEvictedVoterStart reports whether every voter would start with its data and unseal in a new pod. seal
// is the result of validating the spec. An invalid seal alone does not block evictions, because it is not
// rolled out. The result is false if an object cannot be read.
func (sc *clusterScope) canEvictedVoterStart(ctx context.Context, observed workloadState, tls tlsState, seal *validatedSeal) bool {
	switch {
	case observed.voters == nil:
		return true
	case !tls.isUsable(sc.cluster, sc.now()), !sc.hasVolumesAndReferences(ctx, observed):
		return false
	case seal != nil:
		return true
	}
	template := observed.voters.Spec.Template
	name := render.MountedSealSecret(template.Spec)
	if name == "" {
		return true
	}
	secret, err := sc.getSecret(ctx, name)
	if err != nil {
		return false
	}
	recorded := observed.recordedSeal()
	for _, annotation := range []string{render.AnnotationSealKey, render.AnnotationPreviousSealKey} {
		id := template.Annotations[annotation]
		isChanged := recorded != nil && recorded.Fingerprints[id] != "" && recorded.Fingerprints[id] != digest(string(secret.Data[id]))
		if id != "" && (len(secret.Data[id]) != staticSealKeyBytes || isChanged) {
			return false
		}
	}
	return true
}

func (sc *clusterScope) hasVolumesAndReferences(ctx context.Context, observed workloadState) bool {
	deleted, volumeErr := sc.findDeletedVolume(ctx, observed, observed.voterPodNames())
	missing, referenceErr := sc.findMissingReference(ctx)
	return deleted == nil && missing == nil && volumeErr == nil && referenceErr == nil
}

// reconcilePausedBudget blocks or allows evictions in the existing disruption budget. This is the only
// object that changes while a cluster is paused, because a drain could destroy the last copy of a key.
func (sc *clusterScope) reconcilePausedBudget(ctx context.Context, observed workloadState, blockEvictions bool) error {
	existing := &policyv1.PodDisruptionBudget{}
	if err := sc.client.Get(ctx, client.ObjectKeyFromObject(sc.cluster), existing); err != nil {
		return client.IgnoreNotFound(err)
	}
	if render.BlocksEvictions(existing) == blockEvictions {
		return nil
	}
	desired := render.DesiredState{BlockEvictions: blockEvictions}
	for name, pod := range observed.pods {
		if !isLabeledAsServing(pod) {
			desired.Excluded = append(desired.Excluded, name)
		}
	}
	slices.Sort(desired.Excluded)
	return sc.writer.Apply(ctx, render.DisruptionBudget(sc.cluster, desired))
}
