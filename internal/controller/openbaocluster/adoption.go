package openbaocluster

import (
	"context"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/apply"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// checkPVCOwnership returns an error that wraps an *apply.OwnershipError if set would mount a PVC
// without the cluster's label. A StatefulSet uses any PVC with a matching name, which may hold the data
// of another installation.
func (r *objectReconciler) checkPVCOwnership(ctx context.Context, set *appsv1.StatefulSet) error {
	var unobserved []string
	ordinals := ordinalRange(set)
	for i := range ordinals.Size {
		if name := render.PVCName(fmt.Sprintf("%s-%d", set.Name, ordinals.Start+i)); r.observed.pvcs[name] == nil {
			unobserved = append(unobserved, name)
		}
	}
	if len(unobserved) == 0 {
		return nil
	}
	pvcs := &corev1.PersistentVolumeClaimList{}
	if err := r.apiReader.List(ctx, pvcs, client.InNamespace(set.Namespace)); err != nil {
		return fmt.Errorf("listing PVCs: %w", err)
	}
	for _, pvc := range pvcs.Items {
		if slices.Contains(unobserved, pvc.Name) && pvc.Labels[render.LabelCluster] != r.cluster.Name {
			return fmt.Errorf("%w. If it holds this cluster's data, run `kubectl -n %s label pvc %s %s=%s` instead",
				&apply.OwnershipError{Kind: "PVC", Name: pvc.Name}, pvc.Namespace, pvc.Name, render.LabelCluster, r.cluster.Name)
		}
	}
	return nil
}

// clearOwnershipConflict resets the Available condition after a conflict is resolved. No other step
// sets that condition before initialization.
func (r *objectReconciler) clearOwnershipConflict() {
	if findCondition(r.cluster.Status.Conditions, v1alpha1.ConditionAvailable).Reason == reasonOwnershipConflict {
		r.removeCondition(v1alpha1.ConditionAvailable)
	}
}
