package openbaocluster

import (
	"context"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// finalizer delays the deletion of an OpenBaoCluster until its volumes are deleted. It is used only
// with the DeleteVolumes policy.
const finalizer = "kms.baokms.io/delete-volumes"

// annotationConfirmDeletion confirms the deletion of a cluster that has kmsKeys in its spec or status.
// Its value must be the cluster's name.
const annotationConfirmDeletion = "kms.baokms.io/confirm-deletion"

// canDeleteVolumes reports whether deleting the cluster may destroy its data. The admission policy
// checks the same confirmation, but deleting the CRD bypasses admission.
func canDeleteVolumes(c *v1alpha1.OpenBaoCluster) bool {
	hasKeys := len(c.Spec.KMSKeys) > 0 || len(c.Status.KMSKeys) > 0
	confirmed := !hasKeys || c.Annotations[annotationConfirmDeletion] == c.Name
	return c.Spec.DeletionPolicy == v1alpha1.DeletionDeleteVolumes && confirmed
}

// reconcileFinalizer adds or removes the finalizer. It never adds it to a terminating object, which
// the API server would reject.
func (sc *clusterScope) reconcileFinalizer(ctx context.Context, desired bool) error {
	if desired == slices.Contains(sc.cluster.Finalizers, finalizer) || desired && !sc.cluster.DeletionTimestamp.IsZero() {
		return nil
	}
	finalizers := slices.DeleteFunc(slices.Clone(sc.cluster.Finalizers), func(f string) bool { return f == finalizer })
	if desired {
		finalizers = append(finalizers, finalizer)
	}
	return sc.writer.Merge(ctx, sc.cluster, map[string]any{"metadata": map[string]any{"finalizers": finalizers}})
}

// reconcileDelete finalizes a terminating cluster and reports whether teardown has started. If it
// has not, normal reconciliation must continue: another finalizer can delay the deletion
// indefinitely while the keys are still in use.
func (sc *clusterScope) reconcileDelete(ctx context.Context) (bool, error) {
	if slices.Contains(sc.cluster.Finalizers, metav1.FinalizerDeleteDependents) ||
		slices.Contains(sc.cluster.Finalizers, metav1.FinalizerOrphanDependents) {
		return true, nil // The garbage collector is deleting or orphaning the dependents.
	}
	if !slices.Contains(sc.cluster.Finalizers, finalizer) {
		return false, nil
	}
	if sc.cluster.Spec.DeletionPolicy != v1alpha1.DeletionDeleteVolumes { // The policy changed after the finalizer was added.
		return true, sc.reconcileFinalizer(ctx, false)
	}
	if !canDeleteVolumes(sc.cluster) {
		sc.recorder.Eventf(sc.cluster, nil, corev1.EventTypeWarning, "DeletionNotConfirmed", "Delete",
			"The cluster stores KMS keys, so it keeps running. Set spec.deletionPolicy to Retain to keep its volumes, "+
				"or annotate it with %s=%s to destroy them.", annotationConfirmDeletion, sc.cluster.Name)
		return false, nil
	}
	observed, err := sc.observe(ctx)
	if err != nil {
		return true, err
	}
	for _, name := range []string{render.VotersName(sc.cluster), render.ReadReplicasName(sc.cluster)} {
		if err := sc.deleteIfOwned(ctx, &appsv1.StatefulSet{}, name); err != nil {
			return true, err
		}
	}
	if len(observed.pods) > 0 {
		return true, nil
	}
	for _, pvc := range observed.pvcs {
		if err := sc.deleteVolume(ctx, pvc); err != nil {
			return true, err
		}
	}
	for _, name := range []string{render.CASecretName(sc.cluster), render.TLSSecretName(sc.cluster), render.RootTokenSecretName(sc.cluster)} {
		if err := sc.deleteIfOwned(ctx, &corev1.Secret{}, name); err != nil {
			return true, err
		}
	}
	return true, sc.reconcileFinalizer(ctx, false)
}

// deleteIfOwned deletes the named object of o's type if it exists and belongs to the cluster.
func (sc *clusterScope) deleteIfOwned(ctx context.Context, o client.Object, name string) error {
	err := sc.client.Get(ctx, objectKey(sc.cluster.Namespace, name), o)
	if err == nil && sc.writer.Owns(o) {
		err = sc.writer.Delete(ctx, o)
	}
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting %s: %w", name, err)
	}
	return nil
}
