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
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// This file reports the deletions that the controller cannot undo by applying an object again. OpenBao
// keeps serving after each of them, until the next restart or backup.

// finalizerDelay is how long another controller may take to remove its finalizer.
const finalizerDelay = time.Minute

// dependencyFinalizers disappear once other objects are gone, so they indicate no problem of their own.
var dependencyFinalizers = []string{metav1.FinalizerOrphanDependents, metav1.FinalizerDeleteDependents, "kubernetes.io/pvc-protection"}

// checkTerminatingObjects returns a problem if a finalizer holds one of the cluster's objects. A terminating
// StatefulSet creates no pods, and a terminating Service loses its load balancer.
func (sc *clusterScope) checkTerminatingObjects(ctx context.Context) (*initWait, error) {
	now := sc.now()
	for _, objectType := range watchedTypes() {
		kind, objects, err := sc.listObjects(ctx, objectType)
		if err != nil {
			return nil, err
		}
		for _, object := range objects {
			deletedAt := object.GetDeletionTimestamp()
			i := slices.IndexFunc(object.GetFinalizers(), func(f string) bool { return !slices.Contains(dependencyFinalizers, f) })
			switch {
			case deletedAt == nil || i < 0:
			case now.Sub(deletedAt.Time) < finalizerDelay:
				sc.requeueWithin(deletedAt.Add(finalizerDelay).Sub(now))
			default:
				return newInitWait(reasonObjectTerminating, "%s", describeFinalizer(kind, object, object.GetFinalizers()[i])), nil
			}
		}
	}
	return nil, nil
}

// describeFinalizer explains a stuck deletion. Removing a finalizer skips the cleanup, which can leak a load
// balancer or a disk, so it is only offered for controllers that can be uninstalled.
func describeFinalizer(kind string, object client.Object, finalizer string) string {
	message := fmt.Sprintf("%s %s was deleted, but cannot be re-created while it has the finalizer %s. "+
		"Check the object's events and the controller that added the finalizer.", kind, object.GetName(), finalizer)
	if strings.Contains(finalizer, "kubernetes.io/") {
		return message
	}
	return message + fmt.Sprintf(" If that controller was uninstalled, run "+
		"`kubectl -n %s patch %s %s --patch '{\"metadata\": {\"$deleteFromPrimitiveList/finalizers\": [%q]}}'`.",
		object.GetNamespace(), strings.ToLower(kind), object.GetName(), finalizer)
}

// listObjects returns the kind of objectType and the cluster's objects of that kind, sorted by name. They
// belong to the cache and must not be modified.
func (sc *clusterScope) listObjects(ctx context.Context, objectType client.Object) (string, []client.Object, error) {
	gvk, err := sc.client.GroupVersionKindFor(objectType)
	if err != nil {
		return "", nil, err
	}
	list, err := sc.client.Scheme().New(gvk.GroupVersion().WithKind(gvk.Kind + "List"))
	if err != nil {
		return "", nil, err
	}
	if err := sc.client.List(ctx, list.(client.ObjectList), client.InNamespace(sc.cluster.Namespace),
		client.MatchingLabels{render.LabelCluster: sc.cluster.Name}, client.UnsafeDisableDeepCopy); err != nil {
		return "", nil, fmt.Errorf("listing objects of kind %s: %w", gvk.Kind, err)
	}
	var objects []client.Object
	err = meta.EachListItem(list, func(item runtime.Object) error {
		objects = append(objects, item.(client.Object))
		return nil
	})
	slices.SortFunc(objects, func(a, b client.Object) int { return strings.Compare(a.GetName(), b.GetName()) })
	return gvk.Kind, objects, err
}

// describeDeletedVolume explains why no new pod can mount a PVC, which is nil if it does not exist. It
// returns an empty string for a usable PVC.
func describeDeletedVolume(name string, pvc *corev1.PersistentVolumeClaim) string {
	switch {
	case pvc == nil:
		return fmt.Sprintf("PVC %s was deleted", name)
	case !pvc.DeletionTimestamp.IsZero():
		return fmt.Sprintf("PVC %s is being deleted", name)
	case pvc.Status.Phase == corev1.ClaimLost:
		return fmt.Sprintf("PVC %s has lost its PersistentVolume %s", name, pvc.Spec.VolumeName)
	}
	return ""
}

// getPVC bypasses the cache, which has only labeled PVCs. It returns nil if the PVC does not exist.
func (sc *clusterScope) getPVC(ctx context.Context, name string) (*corev1.PersistentVolumeClaim, error) {
	pvc := &corev1.PersistentVolumeClaim{}
	switch err := sc.apiReader.Get(ctx, objectKey(sc.cluster.Namespace, name), pvc); {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading PVC %s: %w", name, err)
	}
	return pvc, nil
}

// findDeletedVolume returns a problem if one of the named pods would lose its data in a restart. The
// controller does not replace the node by itself, because a deleted PVC is no consent to erase its volume.
func (sc *clusterScope) findDeletedVolume(ctx context.Context, observed workloadState, pods []string) (*initWait, error) {
	for _, name := range pods {
		pod, pvc := observed.pods[name], observed.pvcs[render.PVCName(name)]
		isBeingReplaced := pvc != nil && isMarkedForReplacement(pvc) && len(observed.pods) > 1
		if !pod.DeletionTimestamp.IsZero() || isBeingReplaced || pvc == nil && pod.Status.Phase != corev1.PodRunning {
			continue
		}
		command := observed.replaceCommand(name)
		if pvc == nil {
			var err error
			if pvc, err = sc.getPVC(ctx, render.PVCName(name)); err != nil {
				return nil, err
			}
			command = fmt.Sprintf("`kubectl -n %s delete pod %s`", sc.cluster.Namespace, name)
		}
		if cause := describeDeletedVolume(render.PVCName(name), pvc); cause != "" {
			return newInitWait(reasonVolumeDeleted,
				"%s, so %s cannot restart with its data. Once two other voters are healthy, run %s to give it a new volume; "+
					"see docs/openbao/troubleshoot.md.", cause, name, command), nil
		}
	}
	return nil, nil
}

// markDeletedVolume sets StorageReady and returns true if any pod's volume was deleted.
func (sc *clusterScope) markDeletedVolume(ctx context.Context, observed workloadState) (bool, error) {
	problem, err := sc.findDeletedVolume(ctx, observed, slices.Sorted(maps.Keys(observed.pods)))
	if problem != nil {
		sc.markFalse(v1alpha1.ConditionStorageReady, problem.reason, "%s", problem.message)
	}
	return problem != nil, err
}

// markDeletedSnapshotVolume sets SnapshotsReady and returns true if no Job can mount the PVC that has the
// last snapshot.
func (r *backupReconciler) markDeletedSnapshotVolume(ctx context.Context) (bool, error) {
	name, last := r.cluster.Spec.Snapshots.ClaimName, r.cluster.Status.LastSnapshot
	if name == "" || last == nil {
		return false, nil
	}
	pvc, err := r.getPVC(ctx, name)
	cause := describeDeletedVolume(name, pvc)
	if cause == "" || err != nil {
		return false, err
	}
	if last.VerifiedAt != nil {
		r.distrustLastSnapshot(cause)
	}
	r.markFalse(v1alpha1.ConditionSnapshotsReady, reasonStoreUnavailable,
		"%s, so no backup can be saved or restored. To re-create it, see docs/openbao/backup.md.", cause)
	return true, nil
}
