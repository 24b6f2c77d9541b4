package render

import (
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/baokms/baokms/api/v1alpha1"
)

// Volume names and mount paths.
const (
	volumeData     = "data"
	volumeTLS      = "tls"
	volumeSeal     = "seal"
	volumeLauncher = "launcher"

	mountData       = "/openbao/data"
	mountConfig     = "/openbao/config"
	mountInitialize = "/openbao/initialize"
	mountTLS        = "/openbao/tls"
	mountSeal       = "/openbao/seal"
	mountLauncher   = "/openbao/launcher"

	fileConfig = "config.hcl"
)

// The official OpenBao image runs with these IDs.
const (
	userID  = 100
	groupID = 1000
)

// AnnotationVersion and AnnotationImage record the version and image requested for a pod. The
// container's image field is unreliable, because admission may change its registry or add a digest.
// On a StatefulSet, they record the version and image that passed the upgrade checks.
const (
	AnnotationVersion = "kms.baokms.io/version"
	AnnotationImage   = "kms.baokms.io/image"
)

// ContainerName is the name of the OpenBao server container.
const ContainerName = "openbao"

// ManagerExecutable is the name of the manager's copy that an init container provides to a container
// with the OpenBao image.
const ManagerExecutable = "bao-kms-manager"

// newStatefulSet returns the StatefulSet for a role. It starts pods in parallel, replaces them only
// on deletion and retains their PVCs, because the controller orders these operations itself.
func newStatefulSet(c *v1alpha1.OpenBaoCluster, template corev1.PodTemplateSpec, role string, startOrdinal, replicas int) *appsv1.StatefulSet {
	name := VotersName(c)
	if role == roleReadReplica {
		name = ReadReplicasName(c)
	}
	return &appsv1.StatefulSet{
		TypeMeta: metav1.TypeMeta{APIVersion: "apps/v1", Kind: "StatefulSet"}, ObjectMeta: objectMeta(c, name),
		Spec: appsv1.StatefulSetSpec{
			Replicas:            new(int32(replicas)),
			Ordinals:            &appsv1.StatefulSetOrdinals{Start: int32(startOrdinal)},
			ServiceName:         headlessServiceName(c),
			PodManagementPolicy: appsv1.ParallelPodManagement,
			UpdateStrategy:      appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType},
			PersistentVolumeClaimRetentionPolicy: &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{
				WhenDeleted: appsv1.RetainPersistentVolumeClaimRetentionPolicyType,
				WhenScaled:  appsv1.RetainPersistentVolumeClaimRetentionPolicyType,
			},
			Selector:             &metav1.LabelSelector{MatchLabels: selector(c, role)},
			Template:             template,
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{newPVCTemplate(c, role)},
		},
	}
}

// newPVCTemplate requests spec.storage.size. The template is immutable, so the controller overrides
// the size until it can re-create the StatefulSet.
func newPVCTemplate(c *v1alpha1.OpenBaoCluster, role string) corev1.PersistentVolumeClaim {
	return corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: volumeData, Labels: podLabels(c, role)},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes:      []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			StorageClassName: c.Spec.Storage.StorageClassName,
			Resources:        corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: c.Spec.Storage.Size}},
		},
	}
}

func newPodTemplate(c *v1alpha1.OpenBaoCluster, desired DesiredState, role string) corev1.PodTemplateSpec {
	template := corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{
			Labels: withServingLabel(podLabels(c, role)),
			Annotations: map[string]string{
				AnnotationVersion: c.Spec.Version,
				AnnotationImage:   Image(c),
				"kubectl.kubernetes.io/default-container": ContainerName,
			},
		},
		Spec: newPodSpec(c, desired, role),
	}
	addMetadata(&template.ObjectMeta, nil, sealAnnotations(c.Spec.Seal))
	applyPodSettings(c, &template)
	applyServerSettings(c, &template.Spec, &template.Spec.Containers[0])
	template.Spec.Affinity = newServerAffinity(c, role)
	if c.Spec.Pods.AntiAffinity == v1alpha1.AntiAffinityPreferred {
		template.Labels[labelSharesNode] = "true"
	}
	return template
}

func newPodSpec(c *v1alpha1.OpenBaoCluster, desired DesiredState, role string) corev1.PodSpec {
	spec := corev1.PodSpec{
		ServiceAccountName:            c.Name,
		AutomountServiceAccountToken:  new(true), // OpenBao sends TokenReviews to verify logins.
		EnableServiceLinks:            new(false),
		TerminationGracePeriodSeconds: new(int64(60)), // Allows a leadership transfer even on a slow disk.
		TopologySpreadConstraints:     []corev1.TopologySpreadConstraint{newSpreadConstraint(c, role, corev1.LabelTopologyZone)},
		InitContainers:                []corev1.Container{newLauncherContainer(c, desired.ManagerImage)},
		Containers:                    []corev1.Container{newServerContainer(c, role)},
		Volumes:                       podVolumes(c, role),
	}
	if !ReloadsCertificates(c) {
		spec.ShareProcessNamespace = new(true)
		spec.Containers = append(spec.Containers, newReloaderContainer(desired.ManagerImage))
	}
	return spec
}

func podSecurityContext() *corev1.PodSecurityContext {
	return &corev1.PodSecurityContext{
		RunAsNonRoot: new(true), RunAsUser: new(int64(userID)), RunAsGroup: new(int64(groupID)), FSGroup: new(int64(groupID)),
		FSGroupChangePolicy: new(corev1.FSGroupChangeOnRootMismatch),
		SeccompProfile:      &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}
}

func newSpreadConstraint(c *v1alpha1.OpenBaoCluster, role, key string) corev1.TopologySpreadConstraint {
	return corev1.TopologySpreadConstraint{MaxSkew: 1, TopologyKey: key, WhenUnsatisfiable: corev1.ScheduleAnyway,
		LabelSelector: &metav1.LabelSelector{MatchLabels: selector(c, role)}}
}

func newServerContainer(c *v1alpha1.OpenBaoCluster, role string) corev1.Container {
	field := func(name string) *corev1.EnvVarSource {
		return &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{APIVersion: "v1", FieldPath: name}}
	}
	host := PodHost(c, "$(POD_NAME)")
	args := []string{"openbao", "server", "--server-config=" + mountConfig + "/" + fileConfig}
	env := []corev1.EnvVar{ // A variable can refer only to earlier variables.
		{Name: "POD_NAME", ValueFrom: field("metadata.name")},
		{Name: "BAO_RAFT_NODE_ID", Value: "$(POD_NAME)"},
		{Name: "BAO_API_ADDR", Value: fmt.Sprintf("https://%s:%d", host, PortAPI)},
		{Name: "BAO_CLUSTER_ADDR", Value: fmt.Sprintf("https://%s:%d", host, portRaft)},
	}
	mounts := []corev1.VolumeMount{
		{Name: volumeData, MountPath: mountData},
		{Name: "tmp", MountPath: "/tmp"}, // OpenBao buffers a snapshot here during a restore.
		{Name: "config", MountPath: mountConfig, ReadOnly: true},
		{Name: volumeTLS, MountPath: mountTLS, ReadOnly: true},
		{Name: volumeLauncher, MountPath: mountLauncher, ReadOnly: true},
	}
	if role == roleVoter {
		args = append(args, "--init-config="+mountInitialize+"/$(POD_NAME).hcl")
		mounts = append(mounts, corev1.VolumeMount{Name: "initialize", MountPath: mountInitialize, ReadOnly: true})
	} else {
		env = append(env, corev1.EnvVar{Name: "BAO_RAFT_RETRY_JOIN_AS_NON_VOTER", Value: "true"})
	}
	ports := []corev1.ContainerPort{
		{Name: "https", ContainerPort: PortAPI, Protocol: corev1.ProtocolTCP},
		{Name: "raft", ContainerPort: portRaft, Protocol: corev1.ProtocolTCP},
	}
	if c.Spec.Metrics {
		ports = append(ports, corev1.ContainerPort{Name: "metrics", ContainerPort: portMetrics, Protocol: corev1.ProtocolTCP})
	}
	var envFrom []corev1.EnvFromSource
	if SealSecretName(c) != "" {
		mounts = append(mounts, corev1.VolumeMount{Name: volumeSeal, MountPath: mountSeal, ReadOnly: true})
	}
	if s := c.Spec.Seal.SecretName; s != "" {
		envFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: s}}}}
	}
	return corev1.Container{
		Name: ContainerName, Image: Image(c), Command: []string{mountLauncher + "/" + ManagerExecutable}, Args: args,
		Env: env, EnvFrom: envFrom, Ports: ports,
		Resources: c.Spec.Pods.Resources, VolumeMounts: mounts, SecurityContext: containerSecurityContext(),
		ReadinessProbe: newHealthProbe("standbyok=true", 5, 2),
		// A sealed or uninitialized node is live. Restart only after five minutes without a
		// response.
		LivenessProbe: newHealthProbe("standbyok=true&uninitcode=204&sealedcode=204", 30, 10),
		// Allow time for the Service to stop routing to the pod.
		Lifecycle: &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 3}}},
		// The controller reads self-initialization errors from the termination message.
		TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
	}
}

// newLauncherContainer returns the init container that provides the server's command. It has the server's
// resources, so that it changes neither the pod's requests nor its QoS class.
func newLauncherContainer(c *v1alpha1.OpenBaoCluster, image string) corev1.Container {
	return corev1.Container{
		Name: "prepare", Image: image, Args: []string{"openbao", "prepare-server", mountLauncher},
		VolumeMounts:    []corev1.VolumeMount{{Name: volumeLauncher, MountPath: mountLauncher}},
		SecurityContext: containerSecurityContext(), Resources: c.Spec.Pods.Resources,
	}
}

func newHealthProbe(query string, seconds, failures int32) *corev1.Probe {
	return &corev1.Probe{PeriodSeconds: seconds, FailureThreshold: failures, TimeoutSeconds: 5, ProbeHandler: corev1.ProbeHandler{
		HTTPGet: &corev1.HTTPGetAction{Path: "/v1/sys/health?" + query, Port: intstr.FromInt32(PortAPI), Scheme: corev1.URISchemeHTTPS}}}
}

func containerSecurityContext() *corev1.SecurityContext {
	return &corev1.SecurityContext{AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true),
		Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}}}
}

// helperResources returns the resources of a bao-kms-manager container. A ResourceQuota or
// admission policy may reject containers without requests and limits.
func helperResources(cpu string) corev1.ResourceRequirements {
	return corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("32Mi")},
		Limits:   corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse("256Mi")},
	}
}

// newReloaderContainer returns the sidecar that signals OpenBao before 2.7.0 when the certificate
// changes. It runs as the same user, so it needs no capabilities.
func newReloaderContainer(image string) corev1.Container {
	return corev1.Container{
		Name: "certificate-reloader", Image: image, Args: []string{"openbao", "reload-certificate", "--file", mountTLS + "/tls.crt"},
		VolumeMounts:    []corev1.VolumeMount{{Name: volumeTLS, MountPath: mountTLS, ReadOnly: true}},
		SecurityContext: containerSecurityContext(), Resources: helperResources("100m"),
	}
}

// SealSecretName returns the name of the seal's Secret, or an empty string.
func SealSecretName(c *v1alpha1.OpenBaoCluster) string {
	if s := c.Spec.Seal.Static; s != nil {
		return s.SecretName
	}
	return c.Spec.Seal.SecretName
}

// MountedTLSSecret returns the name of the TLS Secret that a pod mounts, or an empty string.
func MountedTLSSecret(pod corev1.PodSpec) string { return findSecretVolume(pod, volumeTLS) }

// MountedSealSecret returns the name of the seal's Secret that a pod mounts, or an empty string.
func MountedSealSecret(pod corev1.PodSpec) string { return findSecretVolume(pod, volumeSeal) }

func findSecretVolume(pod corev1.PodSpec, volume string) string {
	for _, v := range pod.Volumes {
		if v.Name == volume && v.Secret != nil {
			return v.Secret.SecretName
		}
	}
	return ""
}

func podVolumes(c *v1alpha1.OpenBaoCluster, role string) []corev1.Volume {
	config := func(name, from string) corev1.Volume {
		return corev1.Volume{
			Name: name,
			VolumeSource: corev1.VolumeSource{
				ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: from}},
			},
		}
	}
	secret := func(name, from string) corev1.Volume {
		return corev1.Volume{
			Name:         name,
			VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: from, DefaultMode: new(int32(0o440))}},
		}
	}
	volumes := []corev1.Volume{
		config("config", ServerConfigMapName(c, renderConfig(c))),
		secret(volumeTLS, TLSSecretName(c)),
		{Name: "tmp", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}},
		{Name: volumeLauncher, VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}},
	}
	if role == roleVoter {
		volumes = append(volumes, config("initialize", InitConfigMapName(c)))
	}
	if s := SealSecretName(c); s != "" {
		volumes = append(volumes, secret(volumeSeal, s))
	}
	return volumes
}
