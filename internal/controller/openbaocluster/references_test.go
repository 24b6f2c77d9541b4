package openbaocluster

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
)

var localReference = corev1.LocalObjectReference{Name: "extra"}

func TestMissingReferenceIsReported(t *testing.T) {
	withEnv := func(source corev1.EnvVarSource) v1alpha1.Pods {
		return v1alpha1.Pods{Env: []corev1.EnvVar{{Name: "PLAIN"}, {ValueFrom: &source}}}
	}
	withEnvFrom := func(source corev1.EnvFromSource) v1alpha1.Pods {
		return v1alpha1.Pods{EnvFrom: []corev1.EnvFromSource{source}}
	}
	withVolume := func(volume v1alpha1.Volume) v1alpha1.Pods { return v1alpha1.Pods{Volumes: []v1alpha1.Volume{volume}} }
	withProjection := func(source corev1.VolumeProjection) v1alpha1.Pods {
		return withVolume(v1alpha1.Volume{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{source}}})
	}
	for _, test := range []struct {
		pods v1alpha1.Pods
		// object is nil if the reference is optional.
		object client.Object
	}{
		{withEnv(corev1.EnvVarSource{SecretKeyRef: &corev1.SecretKeySelector{LocalObjectReference: localReference}}), &corev1.Secret{}},
		{withEnv(corev1.EnvVarSource{ConfigMapKeyRef: &corev1.ConfigMapKeySelector{LocalObjectReference: localReference}}), &corev1.ConfigMap{}},
		{withEnvFrom(corev1.EnvFromSource{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: localReference}}), &corev1.Secret{}},
		{withEnvFrom(corev1.EnvFromSource{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: localReference}}), &corev1.ConfigMap{}},
		{withVolume(v1alpha1.Volume{Secret: &corev1.SecretVolumeSource{SecretName: "extra"}}), &corev1.Secret{}},
		{withVolume(v1alpha1.Volume{Secret: &corev1.SecretVolumeSource{SecretName: "extra", Optional: new(true)}}), nil},
		{withVolume(v1alpha1.Volume{ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: localReference}}), &corev1.ConfigMap{}},
		{withProjection(corev1.VolumeProjection{Secret: &corev1.SecretProjection{LocalObjectReference: localReference}}), &corev1.Secret{}},
		{withProjection(corev1.VolumeProjection{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: localReference}}), &corev1.ConfigMap{}},
		{withVolume(v1alpha1.Volume{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "extra"}}), &corev1.PersistentVolumeClaim{}},
	} {
		rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{Spec: v1alpha1.OpenBaoClusterSpec{Pods: test.pods}})
		if test.object != nil {
			must.Succeed(t, rc.prerequisites().reconcile(t.Context()))
			rc.summarizeStatus(nil)
			rc.expectCondition(t, v1alpha1.ConditionDegraded, metav1.ConditionTrue, reasonReferenceMissing, "extra")
			test.object.SetNamespace(rc.cluster.Namespace)
			test.object.SetName("extra")
			must.Succeed(t, rc.client.Create(t.Context(), test.object))
		}
		must.Succeed(t, rc.prerequisites().reconcile(t.Context()))
		rc.expectCondition(t, v1alpha1.ConditionPrerequisitesMet, metav1.ConditionTrue, reasonPrerequisitesMet)
	}
}
