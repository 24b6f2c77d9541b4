package render

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/baokms/baokms/api/v1alpha1"
)

// extraVolumePrefix separates the user's volumes from the controller's, so that spec.pods can neither
// replace nor remount those.
const extraVolumePrefix = "extra-"

// labelSharesNode marks the pods that opted out of required anti-affinity. The scheduler also enforces
// the terms of running pods, so those must exempt such a pod or an opt-out could never be rolled out.
const labelSharesNode = "kms.baokms.io/shares-node"

// addMetadata adds labels and annotations to object without overwriting existing keys.
func addMetadata(object *metav1.ObjectMeta, extraLabels, extraAnnotations map[string]string) {
	if len(extraLabels) > 0 {
		object.Labels = labels.Merge(extraLabels, object.Labels)
	}
	if len(extraAnnotations) > 0 {
		object.Annotations = labels.Merge(extraAnnotations, object.Annotations)
	}
}

// applyPodSettings applies the parts of spec.pods that are common to servers and Jobs.
func applyPodSettings(c *v1alpha1.OpenBaoCluster, template *corev1.PodTemplateSpec) {
	settings, pod := c.Spec.Pods.DeepCopy(), &template.Spec
	addMetadata(&template.ObjectMeta, settings.Labels, settings.Annotations)
	pod.NodeSelector = settings.NodeSelector
	pod.Tolerations = settings.Tolerations
	pod.PriorityClassName = settings.PriorityClassName
	pod.ImagePullSecrets = settings.ImagePullSecrets
	if settings.Affinity != nil && settings.Affinity.NodeAffinity != nil {
		pod.Affinity = &corev1.Affinity{NodeAffinity: settings.Affinity.NodeAffinity}
	}
	pod.SecurityContext = podSecurityContext()
	if custom := settings.SecurityContext; custom != nil {
		custom.RunAsNonRoot = cmp.Or(custom.RunAsNonRoot, pod.SecurityContext.RunAsNonRoot)
		custom.SeccompProfile = cmp.Or(custom.SeccompProfile, pod.SecurityContext.SeccompProfile)
		custom.FSGroupChangePolicy = cmp.Or(custom.FSGroupChangePolicy, pod.SecurityContext.FSGroupChangePolicy)
		pod.SecurityContext = custom
	}
}

// applyServerSettings adds the environment and volumes of spec.pods, and the plugin directory, to a
// container of pod that runs OpenBao.
func applyServerSettings(c *v1alpha1.OpenBaoCluster, pod *corev1.PodSpec, server *corev1.Container) {
	settings := c.Spec.Pods.DeepCopy()
	for _, variable := range settings.Env {
		if !slices.ContainsFunc(server.Env, func(existing corev1.EnvVar) bool { return existing.Name == variable.Name }) {
			server.Env = append(server.Env, variable)
		}
	}
	server.EnvFrom = append(settings.EnvFrom, server.EnvFrom...) // The last source takes precedence.
	for _, volume := range settings.Volumes {
		pod.Volumes = append(pod.Volumes, newExtraVolume(volume))
	}
	for _, mount := range settings.VolumeMounts {
		mount.Name = extraVolumePrefix + mount.Name
		server.VolumeMounts = append(server.VolumeMounts, mount)
	}
	if downloadsPlugins(c) {
		pod.Volumes = append(pod.Volumes,
			corev1.Volume{Name: "plugins", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}})
		server.VolumeMounts = append(server.VolumeMounts, corev1.VolumeMount{Name: "plugins", MountPath: mountPlugins})
	}
}

func newExtraVolume(volume v1alpha1.Volume) corev1.Volume {
	return corev1.Volume{Name: extraVolumePrefix + volume.Name, VolumeSource: corev1.VolumeSource{
		Secret:                volume.Secret,
		ConfigMap:             volume.ConfigMap,
		Projected:             volume.Projected,
		EmptyDir:              volume.EmptyDir,
		PersistentVolumeClaim: volume.PersistentVolumeClaim,
		CSI:                   volume.CSI,
		Image:                 volume.Image,
	}}
}

// newServerAffinity returns spec.pods.affinity with a term that keeps the pods of a role on different
// nodes. A topology spread constraint cannot do this: the scheduler ignores all of a pod's soft
// constraints on nodes that lack the zone label.
func newServerAffinity(c *v1alpha1.OpenBaoCluster, role string) *corev1.Affinity {
	affinity := cmp.Or(c.Spec.Pods.Affinity.DeepCopy(), &corev1.Affinity{})
	anti := cmp.Or(affinity.PodAntiAffinity, &corev1.PodAntiAffinity{})
	term := corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: selector(c, role)}}
	if role == roleVoter && c.Spec.Pods.AntiAffinity != v1alpha1.AntiAffinityPreferred {
		term.LabelSelector.MatchExpressions = []metav1.LabelSelectorRequirement{
			{Key: labelSharesNode, Operator: metav1.LabelSelectorOpDoesNotExist},
		}
		anti.RequiredDuringSchedulingIgnoredDuringExecution = append(anti.RequiredDuringSchedulingIgnoredDuringExecution, term)
	} else {
		anti.PreferredDuringSchedulingIgnoredDuringExecution = append(anti.PreferredDuringSchedulingIgnoredDuringExecution,
			corev1.WeightedPodAffinityTerm{Weight: 100, PodAffinityTerm: term})
	}
	affinity.PodAntiAffinity = anti
	return affinity
}
