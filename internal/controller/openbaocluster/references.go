package openbaocluster

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/baokms/baokms/api/v1alpha1"
)

const (
	kindSecret    = "Secret"
	kindConfigMap = "ConfigMap"
	kindPVC       = "PersistentVolumeClaim"
)

// reference identifies an object in the cluster's namespace that the user provides.
type reference struct{ kind, name string }

// references lists the objects without which the kubelet does not start a pod.
type references []reference

func (r *references) add(kind, name string, isOptional *bool) {
	if !ptr.Deref(isOptional, false) {
		*r = append(*r, reference{kind, name})
	}
}

// listReferences returns the objects that spec.pods requires, such as the credentials of a cloud seal.
func listReferences(pods v1alpha1.Pods) (r references) {
	for _, env := range pods.Env {
		if from := env.ValueFrom; from != nil && from.SecretKeyRef != nil {
			r.add(kindSecret, from.SecretKeyRef.Name, from.SecretKeyRef.Optional)
		} else if from != nil && from.ConfigMapKeyRef != nil {
			r.add(kindConfigMap, from.ConfigMapKeyRef.Name, from.ConfigMapKeyRef.Optional)
		}
	}
	for _, from := range pods.EnvFrom {
		if from.SecretRef != nil {
			r.add(kindSecret, from.SecretRef.Name, from.SecretRef.Optional)
		} else if from.ConfigMapRef != nil {
			r.add(kindConfigMap, from.ConfigMapRef.Name, from.ConfigMapRef.Optional)
		}
	}
	for _, volume := range pods.Volumes {
		r.addVolume(volume)
	}
	return r
}

func (r *references) addVolume(volume v1alpha1.Volume) {
	switch {
	case volume.Secret != nil:
		r.add(kindSecret, volume.Secret.SecretName, volume.Secret.Optional)
	case volume.ConfigMap != nil:
		r.add(kindConfigMap, volume.ConfigMap.Name, volume.ConfigMap.Optional)
	case volume.PersistentVolumeClaim != nil:
		r.add(kindPVC, volume.PersistentVolumeClaim.ClaimName, nil)
	case volume.Projected != nil:
		for _, source := range volume.Projected.Sources {
			if source.Secret != nil {
				r.add(kindSecret, source.Secret.Name, source.Secret.Optional)
			} else if source.ConfigMap != nil {
				r.add(kindConfigMap, source.ConfigMap.Name, source.ConfigMap.Optional)
			}
		}
	}
}

// findMissingReference returns a problem if a new pod could not start because an object in spec.pods is
// missing. Running pods are not affected.
func (sc *clusterScope) findMissingReference(ctx context.Context) (*initWait, error) {
	for _, r := range listReferences(sc.cluster.Spec.Pods) {
		object := &metav1.PartialObjectMetadata{}
		object.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind(r.kind))
		err := sc.apiReader.Get(ctx, objectKey(sc.cluster.Namespace, r.name), object)
		// No new pod may mount a terminating PVC.
		if apierrors.IsNotFound(err) || r.kind == kindPVC && object.DeletionTimestamp != nil {
			return newInitWait(reasonReferenceMissing, "%s %s is missing or being deleted, so no new pod can start. "+
				"Create it again, or remove it from spec.pods. Until then, do not delete pods.", r.kind, r.name), nil
		}
		if err != nil {
			return nil, fmt.Errorf("reading %s %s: %w", r.kind, r.name, err)
		}
	}
	return nil, nil
}
