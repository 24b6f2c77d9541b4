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

// annotationConfirmDeletion confirms the deletion of a cluster that has kmsKeys. Its value must be the
// cluster's name.
const annotationConfirmDeletion = "kms.baokms.io/confirm-deletion"

// canDeleteVolumes reports whether deleting the cluster may destroy its data. The admission policy
// checks the same confirmation, but deleting the CRD bypasses admission.
func canDeleteVolumes(c *v1alpha1.OpenBaoCluster) bool {
	confirmed := len(c.Spec.KMSKeys) == 0 || c.Annotations[annotationConfirmDeletion] == c.Name
	return c.Spec.DeletionPolicy == v1alpha1.DeletionDeleteVolumes && confirmed
}

// reconcileFinalizer adds or removes the finalizer. It never adds it to a terminating object, which
// the API server would reject.
func (rc *reconciliation) reconcileFinalizer(ctx context.Context, desired bool) error {
	if desired == slices.Contains(rc.cluster.Finalizers, finalizer) || desired && !rc.cluster.DeletionTimestamp.IsZero() {
		return nil
	}
	finalizers := slices.DeleteFunc(slices.Clone(rc.cluster.Finalizers), func(f string) bool { return f == finalizer })
	if desired {
		finalizers = append(finalizers, finalizer)
	}
	return rc.writer.Merge(ctx, rc.cluster, map[string]any{"metadata": map[string]any{"finalizers": finalizers}})
}

// reconcileDelete finalizes a terminating cluster and reports whether teardown has started. If it
// has not, normal reconciliation must continue: another finalizer can delay the deletion
// indefinitely while the keys are still in use.
func (rc *reconciliation) reconcileDelete(ctx context.Context) (bool, error) {
	if slices.Contains(rc.cluster.Finalizers, metav1.FinalizerDeleteDependents) ||
		slices.Contains(rc.cluster.Finalizers, metav1.FinalizerOrphanDependents) {
		return true, nil // The garbage collector is deleting or orphaning the dependents.
	}
	if !slices.Contains(rc.cluster.Finalizers, finalizer) {
		return false, nil
	}
	if rc.cluster.Spec.DeletionPolicy != v1alpha1.DeletionDeleteVolumes { // The policy changed after the finalizer was added.
		return true, rc.reconcileFinalizer(ctx, false)
	}
	if !canDeleteVolumes(rc.cluster) {
		rc.recorder.Eventf(rc.cluster, nil, corev1.EventTypeWarning, "DeletionNotConfirmed", "Delete",
			"The cluster stores KMS keys, so it keeps running. Set spec.deletionPolicy to Retain to keep its volumes, "+
				"or annotate it with %s=%s to destroy them.", annotationConfirmDeletion, rc.cluster.Name)
		return false, nil
	}
	observed, err := rc.observe(ctx)
	if err != nil {
		return true, err
	}
	for _, name := range []string{render.VotersName(rc.cluster), render.ReadReplicasName(rc.cluster)} {
		if err := rc.deleteIfOwned(ctx, &appsv1.StatefulSet{}, name); err != nil {
			return true, err
		}
	}
	if len(observed.pods) > 0 {
		return true, nil
	}
	for _, pvc := range observed.pvcs {
		if err := rc.deleteVolume(ctx, pvc); err != nil {
			return true, err
		}
	}
	for _, name := range []string{render.CASecretName(rc.cluster), render.TLSSecretName(rc.cluster), render.RootTokenSecretName(rc.cluster)} {
		if err := rc.deleteIfOwned(ctx, &corev1.Secret{}, name); err != nil {
			return true, err
		}
	}
	return true, rc.reconcileFinalizer(ctx, false)
}

// deleteIfOwned deletes the named object of o's type if it exists and belongs to the cluster.
func (rc *reconciliation) deleteIfOwned(ctx context.Context, o client.Object, name string) error {
	err := rc.client.Get(ctx, objectKey(rc.cluster.Namespace, name), o)
	if err == nil && rc.writer.Owns(o) {
		err = rc.writer.Delete(ctx, o)
	}
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting %s: %w", name, err)
	}
	return nil
}
