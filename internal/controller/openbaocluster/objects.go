package openbaocluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/apply"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// objectReconciler applies the rendered objects and deletes those that are obsolete.
type objectReconciler struct {
	*clusterScope
	observed  observedState
	revisions revisions
	// restartsBlocked is the result of findRestartBlocker.
	restartsBlocked string
}

func newObjectReconciler(sc *clusterScope, observed observedState, revisions revisions, restartsBlocked string) *objectReconciler {
	return &objectReconciler{clusterScope: sc, observed: observed, revisions: revisions, restartsBlocked: restartsBlocked}
}

// reconcile applies the objects and reports whether it applied all of them. effective is the
// cluster with the version and image that new pods may run.
func (r *objectReconciler) reconcile(ctx context.Context, effective *v1alpha1.OpenBaoCluster, desired render.DesiredState) (bool, error) {
	if recreating, err := r.reconcilePVCTemplates(ctx); recreating || err != nil {
		return false, err
	}
	err := r.applyObjects(ctx, effective, desired)
	if _, ok := errors.AsType[*apply.OwnershipError](err); ok && !r.cluster.Status.Initialized {
		// After initialization, Available reflects only the Raft state.
		r.markFalse(v1alpha1.ConditionAvailable, reasonOwnershipConflict, "%s.", formatError(err))
		return false, nil
	}
	if err != nil {
		return false, err
	}
	r.clearOwnershipConflict()
	return true, nil
}

func (r *objectReconciler) applyObjects(ctx context.Context, effective *v1alpha1.OpenBaoCluster, desired render.DesiredState) error {
	for _, object := range render.Objects(effective, desired) {
		if set, ok := object.(*appsv1.StatefulSet); ok {
			if err := r.checkPVCOwnership(ctx, set); err != nil {
				return err
			}
			r.preservePVCTemplateSize(set)
		}
		if err := r.writer.Apply(ctx, object); err != nil {
			return err
		}
	}
	return nil
}

// preservePVCTemplateSize copies the storage request from the existing StatefulSet, because
// volumeClaimTemplates is immutable. See reconcilePVCTemplates.
func (r *objectReconciler) preservePVCTemplateSize(desired *appsv1.StatefulSet) {
	for _, existing := range []*appsv1.StatefulSet{r.observed.voters, r.observed.readReplicas} {
		if existing != nil && existing.Name == desired.Name && len(existing.Spec.VolumeClaimTemplates) > 0 {
			desired.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests = existing.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests
		}
	}
}

// reconcilePVCTemplates makes new volumes receive spec.storage.size. The template is immutable, so
// it deletes one StatefulSet at a time without its pods, and a later reconciliation re-creates it.
// It reports whether a deletion is in progress, during which no pod may be deleted.
func (r *objectReconciler) reconcilePVCTemplates(ctx context.Context) (bool, error) {
	sets := []*appsv1.StatefulSet{r.observed.voters, r.observed.readReplicas}
	if slices.Contains(sets, nil) || r.observed.raft == nil {
		return false, nil
	}
	if slices.ContainsFunc(sets, func(set *appsv1.StatefulSet) bool { return !set.DeletionTimestamp.IsZero() }) {
		return true, nil
	}
	if r.cluster.Status.Upgrade != nil || r.revisions.isUnproven() || r.restartsBlocked != "" {
		return false, nil
	}
	for _, set := range sets {
		templates := set.Spec.VolumeClaimTemplates
		if len(templates) > 0 && !templates[0].Spec.Resources.Requests.Storage().Equal(r.cluster.Spec.Storage.Size) {
			return true, r.writer.Delete(ctx, set, client.PropagationPolicy(metav1.DeletePropagationOrphan))
		}
	}
	return false, nil
}

// pruneServerConfigs deletes the ConfigMaps of earlier revisions once no pod can need them.
func (r *objectReconciler) pruneServerConfigs(ctx context.Context) error {
	c, list := r.cluster, &corev1.ConfigMapList{}
	if err := r.client.List(ctx, list, client.InNamespace(c.Namespace), client.MatchingLabels(render.ServerConfigSelector(c))); err != nil {
		return fmt.Errorf("listing ConfigMaps: %w", err)
	}
	for _, configMap := range list.Items {
		if !r.isConfigMapInUse(configMap.Name) && r.writer.Owns(&configMap) {
			if err := r.writer.Delete(ctx, &configMap); err != nil {
				return err
			}
		}
	}
	return nil
}

// isConfigMapInUse reports whether a revision, StatefulSet or pod mounts a ConfigMap.
func (r *objectReconciler) isConfigMapInUse(name string) bool {
	volumes := slices.Clone(r.revisions.update.Voter.Spec.Volumes)
	if lastGood := r.revisions.lastGood; lastGood != nil {
		volumes = append(volumes, lastGood.Voter.Spec.Volumes...)
	}
	for _, set := range []*appsv1.StatefulSet{r.observed.voters, r.observed.readReplicas} {
		if set != nil {
			volumes = append(volumes, set.Spec.Template.Spec.Volumes...)
		}
	}
	for _, pod := range r.observed.pods {
		volumes = append(volumes, pod.Spec.Volumes...)
	}
	return slices.ContainsFunc(volumes, func(v corev1.Volume) bool { return v.ConfigMap != nil && v.ConfigMap.Name == name })
}
