package openbaocluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
)

// annotationRetained on a PVC names the PV whose reclaim policy was set to Retain. It holds the
// name because a backup tool may bind a restored PVC to a different PV.
const annotationRetained = "kms.baokms.io/volume-retained"

// onlineResizeTimeout is how long to wait for online file system expansion before restarting the
// pod. Every driver with node expansion reports FileSystemResizePending, but most need no restart.
const onlineResizeTimeout = 5 * time.Minute

// reconcileStorage retains the PVs, expands the PVCs to spec.storage.size and sets the StorageReady
// condition. Restarts for offline expansion are left to the membershipReconciler.
func (sc *clusterScope) reconcileStorage(ctx context.Context, observed workloadState) error {
	failed, err := sc.markDeletedVolume(ctx, observed)
	if err != nil {
		return err
	}
	size, resizing := sc.cluster.Spec.Storage.Size, []string{}
	for _, name := range slices.Sorted(maps.Keys(observed.pvcs)) {
		pvc := observed.pvcs[name]
		if !pvc.DeletionTimestamp.IsZero() || pvc.Status.Phase != corev1.ClaimBound {
			continue // Only a bound PVC can be resized.
		}
		if pvc.Annotations[annotationRetained] != pvc.Spec.VolumeName && !canDeleteVolumes(sc.cluster) {
			if err := sc.retainVolume(ctx, pvc); err != nil {
				return err
			}
			continue // The patch made the observed resourceVersion stale.
		}
		if needsNewRequest(pvc, size) {
			err := sc.writer.Merge(ctx, pvc, map[string]any{
				"spec": map[string]any{"resources": map[string]any{"requests": map[string]any{"storage": size.String()}}},
			})
			if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) {
				sc.markFalse(v1alpha1.ConditionStorageReady, reasonResizeFailed,
					"%s. Set allowVolumeExpansion in the StorageClass if its driver supports expansion. Otherwise, "+
						"revert spec.storage.size or replace the volumes; see docs/openbao/scale.md.", formatError(err))
				failed = true
				continue
			}
			if err != nil {
				return err
			}
		}
		if capacity := pvc.Status.Capacity[corev1.ResourceStorage]; capacity.Cmp(size) < 0 {
			if failure := resizeFailure(pvc); failure != "" {
				sc.markFalse(v1alpha1.ConditionStorageReady, reasonResizeFailed,
					"PVC %s cannot be expanded to %s: %s. Decrease spec.storage.size to cancel the expansion.", name, size.String(), failure)
				failed = true
				continue
			}
			resizing = append(resizing, fmt.Sprintf("%s (%s)", name, capacity.String()))
		}
	}
	if failed {
		return nil
	}
	if len(resizing) > 0 {
		sc.markFalse(v1alpha1.ConditionStorageReady, reasonResizing, "Expanding %s to %s.", strings.Join(resizing, ", "), size.String())
		return nil
	}
	sc.markTrue(v1alpha1.ConditionStorageReady, reasonVolumesReady, "Every bound volume has a capacity of at least %s.", size.String())
	return nil
}

// needsNewRequest reports whether a PVC's request must change to size. Kubernetes allows lowering
// the request of an unfinished expansion, but only to a size above the current capacity.
func needsNewRequest(pvc *corev1.PersistentVolumeClaim, size resource.Quantity) bool {
	return pvc.Status.Capacity.Storage().Cmp(size) < 0 && !pvc.Spec.Resources.Requests.Storage().Equal(size)
}

// resizeFailure returns the storage driver's resize error, or an empty string.
func resizeFailure(pvc *corev1.PersistentVolumeClaim) string {
	for _, c := range pvc.Status.Conditions {
		if c.Status == corev1.ConditionTrue &&
			(c.Type == corev1.PersistentVolumeClaimControllerResizeError || c.Type == corev1.PersistentVolumeClaimNodeResizeError) {
			return strings.TrimSuffix(c.Message, ".")
		}
	}
	return ""
}

// needsRestartForResize reports whether online expansion timed out and the pod has not been
// restarted since.
func (w workloadState) needsRestartForResize(pvc *corev1.PersistentVolumeClaim, pod *corev1.Pod) bool {
	for _, c := range pvc.Status.Conditions {
		if c.Type == corev1.PersistentVolumeClaimFileSystemResizePending && c.Status == corev1.ConditionTrue {
			deadline := c.LastTransitionTime.Add(onlineResizeTimeout)
			return w.now().After(deadline) && pod.CreationTimestamp.Time.Before(deadline)
		}
	}
	return false
}

// retainVolume sets the PV's reclaim policy to Retain, so that deleting the namespace does not
// destroy the keys.
func (sc *clusterScope) retainVolume(ctx context.Context, pvc *corev1.PersistentVolumeClaim) error {
	if err := sc.setReclaimPolicy(ctx, pvc, corev1.PersistentVolumeReclaimRetain); err != nil {
		return err
	}
	return sc.writer.Annotate(ctx, pvc, annotationRetained, pvc.Spec.VolumeName)
}

// retainSnapshotVolume makes the snapshots on a PVC survive the deletion of the namespace.
func (sc *clusterScope) retainSnapshotVolume(ctx context.Context) error {
	name := sc.cluster.Spec.Snapshots.ClaimName
	if name == "" {
		return nil
	}
	pvc, err := sc.getPVC(ctx, name)
	if pvc == nil || pvc.Status.Phase != corev1.ClaimBound {
		return err
	}
	return sc.setReclaimPolicy(ctx, pvc, corev1.PersistentVolumeReclaimRetain)
}

// deleteVolume irreversibly deletes a PVC and, through the reclaim policy, its PV.
func (sc *clusterScope) deleteVolume(ctx context.Context, pvc *corev1.PersistentVolumeClaim) error {
	if pvc.Spec.VolumeName != "" {
		if err := sc.setReclaimPolicy(ctx, pvc, corev1.PersistentVolumeReclaimDelete); err != nil {
			return err
		}
	}
	return sc.writer.Delete(ctx, pvc)
}

// setReclaimPolicy updates the PV only if it is bound to this PVC's UID.
func (sc *clusterScope) setReclaimPolicy(
	ctx context.Context, pvc *corev1.PersistentVolumeClaim, policy corev1.PersistentVolumeReclaimPolicy,
) error {
	volume := &corev1.PersistentVolume{}
	err := sc.apiReader.Get(ctx, client.ObjectKey{Name: pvc.Spec.VolumeName}, volume)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading PersistentVolume %s: %w", pvc.Spec.VolumeName, err)
	}
	if ref := volume.Spec.ClaimRef; ref == nil || ref.UID != pvc.UID || volume.Spec.PersistentVolumeReclaimPolicy == policy {
		return nil
	}
	return sc.writer.Merge(ctx, volume, map[string]any{"spec": map[string]any{"persistentVolumeReclaimPolicy": policy}})
}
