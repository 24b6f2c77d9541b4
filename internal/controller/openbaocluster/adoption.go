package openbaocluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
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

// addUnlabeledMembers adds the pods and PVCs of Raft members that have lost the cluster label to
// observed. The UID in the status identifies a PVC, and its revision annotation identifies a pod.
func (sc *clusterScope) addUnlabeledMembers(ctx context.Context, observed workloadState) error {
	c := sc.cluster
	for _, member := range c.Status.Members {
		if name := render.PVCName(member.Name); observed.pvcs[name] == nil && member.ClaimUID != "" {
			pvc := &corev1.PersistentVolumeClaim{}
			if err := sc.apiReader.Get(ctx, objectKey(c.Namespace, name), pvc); client.IgnoreNotFound(err) != nil {
				return fmt.Errorf("reading PVC %s: %w", name, err)
			}
			if pvc.UID == member.ClaimUID {
				observed.pvcs[name] = pvc
			}
		}
	}
	if !slices.ContainsFunc(c.Status.Members, func(m v1alpha1.RaftMember) bool { return observed.pods[m.Name] == nil }) {
		return nil
	}
	unlabeled, err := labels.Parse("!" + render.LabelCluster)
	if err != nil {
		return err
	}
	pods := &corev1.PodList{}
	if err := sc.apiReader.List(ctx, pods, client.InNamespace(c.Namespace), client.MatchingLabelsSelector{Selector: unlabeled}); err != nil {
		return fmt.Errorf("listing pods: %w", err)
	}
	for i, pod := range pods.Items {
		if observed.isNodeName(pod.Name) && observed.hasJoined(pod.Name) && pod.Annotations[render.AnnotationRevision] != "" {
			observed.pods[pod.Name] = &pods.Items[i]
		}
	}
	return nil
}

// restoreSelectorLabels puts back the labels by which the Services, StatefulSets and the controller find
// the pods and PVCs of Raft members.
func (sc *clusterScope) restoreSelectorLabels(ctx context.Context, observed workloadState) error {
	var errs []error
	restore := func(object client.Object, required map[string]string) {
		if !labels.SelectorFromSet(required).Matches(labels.Set(object.GetLabels())) {
			errs = append(errs, sc.writer.Merge(ctx, object, map[string]any{"metadata": map[string]any{"labels": required}}))
		}
	}
	for _, member := range sc.cluster.Status.Members {
		if !observed.hasJoined(member.Name) {
			continue
		}
		restore(observed.pvcs[render.PVCName(member.Name)], map[string]string{render.LabelCluster: sc.cluster.Name})
		if pod := observed.pods[member.Name]; pod != nil {
			restore(pod, render.NodeSelectorLabels(sc.cluster, member.Name))
		}
	}
	return errors.Join(errs...)
}
