package v1alpha1

import corev1 "k8s.io/api/core/v1"

// Pods configures the OpenBao pods. Metadata, node placement, priority, image pull Secrets and the
// security context also apply to the cluster's Jobs.
//
// +kubebuilder:validation:XValidation:rule="!has(self.volumeMounts) || self.volumeMounts.all(m, has(self.volumes) && self.volumes.exists(v, v.name == m.name))",message="every volume mount must refer to an entry of pods.volumes"
type Pods struct {
	// Resources are the compute resources of the OpenBao container. Without a CPU request, the
	// leader can be starved on a busy node and lose leadership.
	//
	// +optional
	// +kubebuilder:default:={requests: {cpu: "100m", memory: "256Mi"}}
	Resources corev1.ResourceRequirements `json:"resources,omitzero"`
	// NodeSelector restricts the pods to nodes with these labels.
	//
	// +optional
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
	// Tolerations allow the pods to run on nodes with matching taints.
	//
	// +optional
	// +listType=atomic
	Tolerations []corev1.Toleration `json:"tolerations,omitempty"`
	// PriorityClassName is the name of the pods' PriorityClass.
	//
	// +optional
	PriorityClassName string `json:"priorityClassName,omitempty"`
	// ImagePullSecrets lists the Secrets that are used to pull images from a private registry.
	//
	// +optional
	// +listType=atomic
	ImagePullSecrets []corev1.LocalObjectReference `json:"imagePullSecrets,omitempty"`
	// Labels are added to the pods. The prefix kms.baokms.io/ is reserved, and the controller's
	// labels take precedence.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	// +kubebuilder:validation:XValidation:rule="self.all(key, !key.startsWith('kms.baokms.io/'))",message="the prefix kms.baokms.io/ is reserved"
	Labels map[string]string `json:"labels,omitempty"`
	// Annotations are added to the pods. The prefix kms.baokms.io/ is reserved.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	// +kubebuilder:validation:XValidation:rule="self.all(key, !key.startsWith('kms.baokms.io/'))",message="the prefix kms.baokms.io/ is reserved"
	Annotations map[string]string `json:"annotations,omitempty"`
	// AntiAffinity determines whether voters may share a node. With Required, a voter stays Pending
	// until a node without another voter is available. With Preferred, one node failure can cause a
	// loss of quorum; use it only for evaluation, such as on a single-node cluster.
	//
	// +optional
	// +kubebuilder:default=Required
	AntiAffinity AntiAffinity `json:"antiAffinity,omitempty"`
	// Affinity holds scheduling constraints that apply in addition to antiAffinity.
	//
	// +optional
	Affinity *corev1.Affinity `json:"affinity,omitempty"`
	// SecurityContext replaces the default user (100), group (1000) and fsGroup (1000). Set it to {}
	// on platforms that assign these IDs, such as OpenShift. Unless they are set, runAsNonRoot is true
	// and the seccomp profile is RuntimeDefault.
	//
	// +optional
	SecurityContext *corev1.PodSecurityContext `json:"securityContext,omitempty"`
	// Env lists additional environment variables of the OpenBao container. The controller's variables
	// take precedence.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=64
	Env []corev1.EnvVar `json:"env,omitempty"`
	// EnvFrom lists Secrets and ConfigMaps whose keys become environment variables of the OpenBao
	// container.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	EnvFrom []corev1.EnvFromSource `json:"envFrom,omitempty"`
	// Volumes lists additional volumes. In the pod, their names have the prefix extra-.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=16
	Volumes []Volume `json:"volumes,omitempty"`
	// VolumeMounts mounts entries of volumes in the OpenBao container. The directory /openbao is
	// reserved, except for /openbao/plugins.
	//
	// +optional
	// +listType=map
	// +listMapKey=mountPath
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:XValidation:rule="self.mountPath != '/tmp' && self.mountPath != '/openbao' && (!self.mountPath.startsWith('/openbao/') || self.mountPath.startsWith('/openbao/plugins'))",message="/tmp and /openbao are reserved, except for /openbao/plugins"
	VolumeMounts []corev1.VolumeMount `json:"volumeMounts,omitempty"`
}

// AntiAffinity determines whether voters may share a node.
//
// +kubebuilder:validation:Enum=Required;Preferred
type AntiAffinity string

const (
	// AntiAffinityRequired schedules every voter on a different node.
	AntiAffinityRequired AntiAffinity = "Required"
	// AntiAffinityPreferred allows voters to share a node.
	AntiAffinityPreferred AntiAffinity = "Preferred"
)

// Volume is a pod volume with one of the sources that give no access to the host.
//
// +kubebuilder:validation:ExactlyOneOf=secret;configMap;projected;emptyDir;persistentVolumeClaim;csi;image
type Volume struct {
	// Name identifies the volume in volumeMounts.
	//
	// +required
	// +kubebuilder:validation:MaxLength=57
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	Name string `json:"name"`
	// Secret provides the keys of a Secret as files.
	//
	// +optional
	Secret *corev1.SecretVolumeSource `json:"secret,omitempty"`
	// ConfigMap provides the keys of a ConfigMap as files.
	//
	// +optional
	ConfigMap *corev1.ConfigMapVolumeSource `json:"configMap,omitempty"`
	// Projected combines sources such as a ServiceAccount token for workload identity.
	//
	// +optional
	Projected *corev1.ProjectedVolumeSource `json:"projected,omitempty"`
	// EmptyDir is a temporary directory that is deleted with the pod.
	//
	// +optional
	EmptyDir *corev1.EmptyDirVolumeSource `json:"emptyDir,omitempty"`
	// PersistentVolumeClaim is an existing PVC, which all pods share.
	//
	// +optional
	PersistentVolumeClaim *corev1.PersistentVolumeClaimVolumeSource `json:"persistentVolumeClaim,omitempty"`
	// CSI is an ephemeral volume of a CSI driver.
	//
	// +optional
	CSI *corev1.CSIVolumeSource `json:"csi,omitempty"`
	// Image provides the files of an OCI image, such as a seal plugin.
	//
	// +optional
	Image *corev1.ImageVolumeSource `json:"image,omitempty"`
}

// ServiceAccount configures the metadata of one of a cluster's ServiceAccounts.
type ServiceAccount struct {
	// Labels are added to the ServiceAccount. The controller's labels take precedence.
	//
	// +optional
	Labels map[string]string `json:"labels,omitempty"`
	// Annotations are added to the ServiceAccount, for example to assign a cloud identity.
	//
	// +optional
	Annotations map[string]string `json:"annotations,omitempty"`
}

// LogLevel is an OpenBao log level.
//
// +kubebuilder:validation:Enum=trace;debug;info;warn;error
type LogLevel string

// Logging configures the OpenBao server log.
type Logging struct {
	// Level is the lowest level that is logged. Defaults to info.
	//
	// +optional
	Level LogLevel `json:"level,omitempty"`
	// Format is standard or json. Defaults to standard.
	//
	// +optional
	// +kubebuilder:validation:Enum=standard;json
	Format string `json:"format,omitempty"`
	// RequestLevel is the level at which completed requests are logged. If it is unset, they are not
	// logged.
	//
	// +optional
	RequestLevel LogLevel `json:"requestLevel,omitempty"`
}

// AuditDevice is a declarative OpenBao audit device. See https://openbao.org/docs/audit/.
//
// +kubebuilder:validation:XValidation:rule="self.type == 'file' ? 'file_path' in self.options : 'address' in self.options && self.options[?'socket_type'].orValue('tcp') in ['udp', 'udp4', 'udp6']",message="options must contain file_path for a file device, or address and socket_type: udp for a socket device; any other collector could block every request"
type AuditDevice struct {
	// Name identifies the device. Its path in OpenBao is the name followed by a hash of its settings.
	//
	// +required
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	Name string `json:"name"`
	// Type is file or socket. A socket must use UDP, because OpenBao waits for every device before it
	// responds to a request.
	//
	// +required
	// +kubebuilder:validation:Enum=file;socket
	Type string `json:"type"`
	// Options are the options of the device, such as file_path: stdout. They are stored in a ConfigMap
	// and must not contain secrets. log_raw is rejected, because it would log the providers' data
	// encryption keys. prefix is not supported.
	//
	// +required
	// +kubebuilder:validation:MaxProperties=32
	// +kubebuilder:validation:XValidation:rule="!('log_raw' in self) && !('prefix' in self)",message="log_raw would expose data encryption keys, and OpenBao does not start with prefix; remove these options"
	Options map[string]string `json:"options"`
}
