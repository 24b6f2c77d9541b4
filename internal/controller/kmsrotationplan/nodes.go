package kmsrotationplan

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
)

// selectorError indicates that spec.nodes.selector is invalid.
type selectorError struct{ error }

func nodeMetadata() *metav1.PartialObjectMetadata {
	return &metav1.PartialObjectMetadata{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Node"}}
}

// resolveNodes returns the node names that the plan lists or selects.
func (r *Reconciler) resolveNodes(ctx context.Context, plan *v1alpha1.KMSRotationPlan) ([]string, error) {
	labelSelector := plan.Spec.Nodes.EffectiveSelector()
	if labelSelector == nil {
		return plan.Spec.Nodes.Names, nil
	}
	selector, err := metav1.LabelSelectorAsSelector(labelSelector)
	if err != nil {
		return nil, &selectorError{err}
	}
	if err := r.nodes.ensureSynced(ctx); err != nil {
		return nil, fmt.Errorf("resolving spec.nodes.selector: %w", err)
	}
	list := &metav1.PartialObjectMetadataList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "NodeList"}}
	if err := r.Client.List(ctx, list, client.MatchingLabelsSelector{Selector: selector}, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("reading nodes from the cache: %w", err)
	}
	names := make([]string, 0, len(list.Items))
	for i := range list.Items {
		names = append(names, list.Items[i].Name)
	}
	return names, nil
}
