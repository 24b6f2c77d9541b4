package kmsrotationplan

import (
	"context"
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
)

// FieldOwner is the field manager for plan status and the reporting controller for Events.
const FieldOwner = "bao-kms-manager"

// patchStatus replaces the plan's status and emits Events for condition transitions. It reports a
// conflict if the plan changed after it was read, in which case the caller must requeue. A deleted
// plan is ignored.
func (r *Reconciler) patchStatus(ctx context.Context, plan *v1alpha1.KMSRotationPlan,
	status v1alpha1.KMSRotationPlanStatus) (conflict bool, err error) {
	if equality.Semantic.DeepEqual(plan.Status, status) {
		return false, nil
	}
	updated := plan.DeepCopy()
	status.DeepCopyInto(&updated.Status)
	// Without strict validation, outdated CRDs would silently prune unknown fields.
	err = r.Client.Status().Patch(ctx, updated, client.MergeFromWithOptions(plan, client.MergeFromWithOptimisticLock{}),
		client.FieldOwner(FieldOwner), client.FieldValidation(metav1.FieldValidationStrict))
	switch {
	case apierrors.IsConflict(err):
		return true, nil
	case apierrors.IsNotFound(err):
		return false, nil
	case err != nil:
		// The API server's error quotes the entire object. Keep only the field name at the end.
		if _, field, found := strings.Cut(err.Error(), "strict decoding error: unknown field "); found {
			err = outdatedCRDsError(field)
		}
		return false, fmt.Errorf("writing the status: %w", err)
	}
	r.conflicts.recordWrite(plan.Name, updated.ResourceVersion, &status)
	for _, t := range conditionTransitions(plan.Status.Conditions, &status) {
		r.emitEvent(plan, t)
	}
	return false, nil
}

// isTooLarge reports whether a write exceeded the size limit of the API server (3 MiB) or of etcd
// (1.5 MiB by default).
func isTooLarge(err error) bool {
	return apierrors.IsRequestEntityTooLargeError(err) ||
		apierrors.IsInternalError(err) && strings.Contains(err.Error(), "etcdserver: request is too large")
}
