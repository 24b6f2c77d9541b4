package openbaocluster

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

const staticSealKeyBytes = 32

// annotationSealFingerprints on the voter StatefulSet holds status.seal.fingerprints as JSON. Running
// pods can outlive the status, for example if the OpenBaoCluster is re-created.
const annotationSealFingerprints = "kms.baokms.io/seal-fingerprints"

// validatedSeal is a seal configuration with which a new pod is expected to unseal.
type validatedSeal struct {
	// fingerprints maps the IDs of the static keys to their digests.
	fingerprints map[string]string
}

// sealValidator checks whether a new pod can unseal with spec.seal.
type sealValidator struct {
	*clusterScope
	observed workloadState
}

func newSealValidator(sc *clusterScope, observed workloadState) *sealValidator {
	return &sealValidator{clusterScope: sc, observed: observed}
}

// reconcile returns the validated seal. If a new pod might not unseal, it returns nil and reports
// the cause in the SealReady condition or the error.
func (v *sealValidator) reconcile(ctx context.Context) (*validatedSeal, error) {
	seal, problem, err := v.checkSeal(ctx)
	if problem != nil {
		v.markFalse(v1alpha1.ConditionSealReady, problem.reason,
			"%s Do not restart any pod until this is resolved; see docs/openbao/seal.md.", problem.message)
	}
	return seal, err
}

// checkSeal validates spec.seal and its Secret against status.seal. Exactly one result is not nil.
func (v *sealValidator) checkSeal(ctx context.Context) (*validatedSeal, *initWait, error) {
	spec := v.cluster.Spec.Seal
	if problem := v.checkSealType(); problem != nil {
		return nil, problem, nil
	}
	if spec.SecretName != "" {
		if _, problem, err := v.readRequiredSecret(ctx, "spec.seal.secretName", spec.SecretName); problem != nil || err != nil {
			return nil, problem, err
		}
	}
	if spec.Static == nil {
		return &validatedSeal{}, nil, nil
	}
	return v.checkStaticSeal(ctx, spec.Static)
}

func (v *sealValidator) checkSealType() *initWait {
	c := v.cluster
	// reconcileUpgrade validates the seal for a new version.
	if err := decide.ValidateSeal(cmp.Or(c.Status.Version, c.Spec.Version), c.Spec.Seal.HCL); err != nil {
		return newInitWait(reasonSpecInvalid, "%s.", capitalize(err.Error()))
	}
	// Compare configurations, because a plugin's name can differ from the type that OpenBao reports.
	lastGood := v.observed.recordedLastGood()
	if lastGood == nil {
		return nil
	}
	deployed, desired := lastGood.Voter.Annotations[render.AnnotationSealType], render.SealType(c.Spec.Seal)
	if deployed != "" && deployed != desired {
		return newInitWait(reasonSealTypeChanged,
			"The data is sealed with type %s, but spec.seal has type %s. Seal migration is not supported, so revert spec.seal.",
			deployed, desired)
	}
	return nil
}

func (v *sealValidator) checkStaticSeal(ctx context.Context, static *v1alpha1.StaticSeal) (*validatedSeal, *initWait, error) {
	const field = "spec.seal.static.secretName"
	ids := []string{static.Key}
	if static.PreviousKey != "" {
		ids = append(ids, static.PreviousKey)
	}
	data, problem, err := v.readRequiredSecret(ctx, field, static.SecretName, ids...)
	if problem != nil || err != nil {
		return nil, problem, err
	}
	fingerprints := map[string]string{}
	for _, id := range ids {
		if size := len(data[id]); size != staticSealKeyBytes {
			return nil, newInitWait(reasonSecretInvalid, "Key %s in Secret %s (%s) has %d bytes, but must have %d.",
				id, static.SecretName, field, size, staticSealKeyBytes), nil
		}
		fingerprints[id] = digest(string(data[id]))
	}
	status := v.observed.recordedSeal()
	for _, id := range v.observed.sealKeysInUse() {
		switch recorded := status.Fingerprints[id]; {
		case fingerprints[id] == "":
			return nil, newInitWait(reasonSealKeyInUse,
				"Seal key %s is still in use. Keep it in spec.seal.static as key or previousKey.", id), nil
		case recorded != "" && recorded != fingerprints[id]:
			return nil, newInitWait(reasonSealKeyChanged,
				"Key %s in Secret %s is not the key that OpenBao uses. Restore the key with digest %s.", id, static.SecretName, recorded), nil
		}
	}
	return &validatedSeal{fingerprints: fingerprints}, nil, nil
}

// recordedSeal returns status.seal, or only the saved fingerprints if the status was lost. It returns
// nil if neither exists.
func (w workloadState) recordedSeal() *v1alpha1.SealStatus {
	if w.cluster.Status.Seal != nil || w.voters == nil {
		return w.cluster.Status.Seal
	}
	saved := &v1alpha1.SealStatus{}
	if json.Unmarshal([]byte(w.voters.Annotations[annotationSealFingerprints]), &saved.Fingerprints) != nil {
		return nil
	}
	return saved
}

// sealKeysInUse returns the IDs of the static keys that may wrap the root key. They include the current
// key of every pod, because a new leader rewraps the root key by itself if recovery keys exist.
func (w workloadState) sealKeysInUse() []string {
	status := w.recordedSeal()
	if status == nil {
		return nil // No configuration is known to work, so allow corrections.
	}
	ids := []string{status.KeyID}
	// The pod that rewrapped the root key may be gone, and its replacement sealed with the last good
	// revision. No key can be ruled out until there is a leader again.
	if meta.IsStatusConditionFalse(w.cluster.Status.Conditions, v1alpha1.ConditionAvailable) && w.hasUnprovenSealKey() {
		ids = slices.AppendSeq(ids, maps.Keys(status.Fingerprints))
	}
	for _, pod := range w.pods {
		ids = append(ids, pod.Annotations[render.AnnotationSealKey])
		if status.KeyID == "" {
			ids = append(ids, pod.Annotations[render.AnnotationPreviousSealKey])
		}
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return id == "" })
}

// hasUnprovenSealKey reports whether a key was configured that the last good revision lacks.
func (w workloadState) hasUnprovenSealKey() bool {
	lastGood := w.recordedLastGood()
	if lastGood == nil {
		return false
	}
	for id := range w.recordedSeal().Fingerprints {
		if id != lastGood.Voter.Annotations[render.AnnotationSealKey] && id != lastGood.Voter.Annotations[render.AnnotationPreviousSealKey] {
			return true
		}
	}
	return false
}
