package planclient

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/planfile"
)

// injectedKeys are the labels and annotations that tools add to a live object.
var injectedKeys = []string{
	corev1.LastAppliedConfigAnnotation, v1alpha1.AnnotationRewritten,
	"argocd.argoproj.io/tracking-id", "argocd.argoproj.io/installation-id",
	"kustomize.toolkit.fluxcd.io/name", "kustomize.toolkit.fluxcd.io/namespace",
	"meta.helm.sh/release-name", "meta.helm.sh/release-namespace",
}

// RenderManifest returns a live plan as the YAML file that belongs in Git, without its status and
// the metadata that the API server and deployment tools have added.
func RenderManifest(plan *v1alpha1.KMSRotationPlan) ([]byte, error) {
	metadata := planfile.Metadata{Name: plan.Name, Labels: omitInjected(plan.Labels), Annotations: omitInjected(plan.Annotations)}
	return planfile.Render(metadata, plan.Spec)
}

func omitInjected(metadata map[string]string) map[string]string {
	metadata = maps.Clone(metadata)
	maps.DeleteFunc(metadata, func(key, _ string) bool { return slices.Contains(injectedKeys, key) })
	return metadata
}
