package v1alpha1

import (
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// OpenBaoCluster runs OpenBao with integrated Raft storage to serve the control planes of other
// Kubernetes clusters. The controller initializes the cluster once, then reconciles it.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:shortName=bao,categories=baokms
// +kubebuilder:printcolumn:name="Version",type=string,JSONPath=`.status.version`
// +kubebuilder:printcolumn:name="Voters",type=string,JSONPath=`.status.summary`
// +kubebuilder:printcolumn:name="Tolerance",type=integer,JSONPath=`.status.voters.failureTolerance`
// +kubebuilder:printcolumn:name="Leader",type=string,JSONPath=`.status.voters.leader`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:validation:XValidation:rule="self.metadata.name.matches('^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$')",message="metadata.name must be a DNS label of at most 40 lowercase letters, digits and hyphens that starts with a letter"
type OpenBaoCluster struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	// Spec is the desired state of the cluster.
	//
	// +required
	Spec OpenBaoClusterSpec `json:"spec,omitzero"`
	// Status is the observed state of the cluster. Only the controller writes it.
	//
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status OpenBaoClusterStatus `json:"status,omitzero"`
}

// OpenBaoClusterSpec defines the desired state of an OpenBaoCluster.
//
// +kubebuilder:validation:XValidation:rule="!has(self.init.restore) || has(self.snapshots)",message="init.restore requires snapshots, which locates the backups"
type OpenBaoClusterSpec struct {
	// Version is the OpenBao version, such as 2.7.2. The minimum is 2.6.0.
	//
	// +required
	// +kubebuilder:validation:MaxLength=20
	// +kubebuilder:validation:XValidation:rule="self.matches('^([3-9]|2[.]([6-9]|[1-9][0-9]))[.0-9]*$') && self.matches('^[0-9]{1,3}[.][0-9]{1,3}[.][0-9]{1,3}$')",message="version must be 2.6.0 or later in the form MAJOR.MINOR.PATCH, such as 2.7.2"
	Version string `json:"version"`
	// Image is the OpenBao container image, which must match version. Defaults to
	// openbao/openbao:VERSION.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=512
	Image string `json:"image,omitempty"`
	// Replicas is the number of Raft voters, from 1 to 7. An even number tolerates no more failures
	// than the next lower odd number.
	//
	// +optional
	// +kubebuilder:default=3
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=7
	Replicas int32 `json:"replicas,omitempty"`
	// ReadReplicas configures non-voting nodes. They serve read-only requests, including Transit
	// encrypt and decrypt, and forward other requests to the leader.
	//
	// +optional
	ReadReplicas ReadReplicas `json:"readReplicas,omitzero"`
	// Storage configures the data volume of each node.
	//
	// +required
	Storage Storage `json:"storage"`
	// TLS configures the serving certificate.
	//
	// +optional
	// +kubebuilder:default:={mode: Managed}
	TLS TLS `json:"tls,omitzero"`
	// Seal configures auto-unseal.
	//
	// +required
	Seal Seal `json:"seal"`
	// Init configures initialization. Changes have no effect after the cluster is initialized.
	//
	// +required
	Init Init `json:"init"`
	// Autopilot configures Raft autopilot. The defaults match those of OpenBao.
	//
	// +optional
	// +kubebuilder:default:={}
	Autopilot Autopilot `json:"autopilot,omitzero"`
	// KMSKeys lists the Transit keys that KMS providers use. While the list is not empty, deleting
	// the OpenBaoCluster requires the kms.baokms.io/confirm-deletion annotation. For each key, the
	// controller manages a provider policy named MOUNTPATH/KEYNAME with the rules that
	// `bao-kms-provider policy openbao` prints.
	//
	// +optional
	// +listType=map
	// +listMapKey=mountPath
	// +listMapKey=keyName
	// +kubebuilder:validation:MaxItems=200
	KMSKeys []KMSKey `json:"kmsKeys,omitempty"`
	// ReconcilePolicies enables restoring the controller, snapshot and kmsKeys policies in OpenBao
	// if they are modified or deleted.
	//
	// +optional
	// +kubebuilder:default=true
	ReconcilePolicies bool `json:"reconcilePolicies"`
	// Service configures the Service that clients connect to.
	//
	// +optional
	// +kubebuilder:default:={}
	Service Service `json:"service,omitzero"`
	// Pods configures the OpenBao pods.
	//
	// +optional
	// +kubebuilder:default:={}
	Pods Pods `json:"pods,omitzero"`
	// ServiceAccount configures the ServiceAccount of the OpenBao pods, which has the name of the
	// cluster. Jobs have their own accounts.
	//
	// +optional
	ServiceAccount ServiceAccount `json:"serviceAccount,omitzero"`
	// Logging configures the OpenBao server log.
	//
	// +optional
	Logging Logging `json:"logging,omitzero"`
	// Audit lists the audit devices. OpenBao rejects a request unless at least one device records it.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:XValidation:rule="self.all(d, d.type != 'file') || self.exists(d, d.type == 'file' && d.options[?'file_path'].orValue('') in ['stdout', '/dev/stdout'])",message="OpenBao cannot start if the files of all its audit devices are unavailable; add a file device with file_path: stdout"
	Audit []AuditDevice `json:"audit,omitempty"`
	// Metrics enables an unauthenticated, metrics-only listener on port 8202.
	//
	// +optional
	Metrics bool `json:"metrics,omitempty"`
	// Snapshots configures Raft snapshots in a bucket or on a volume. If it is unset, no backups are
	// taken. Restoring a snapshot requires the seal key, which must be backed up separately.
	//
	// +optional
	Snapshots *Snapshots `json:"snapshots,omitempty"`
	// RestoreDrills enables periodic test restores of the newest snapshot. It has no effect unless
	// snapshots is set.
	//
	// +optional
	RestoreDrills *RestoreDrills `json:"restoreDrills,omitempty"`
	// Upgrade configures the rollout of a new version or image.
	//
	// +optional
	// +kubebuilder:default:={strategy: RollingUpdate}
	Upgrade Upgrade `json:"upgrade,omitzero"`
	// ProgressDeadlineSeconds is how long the controller waits for any single step, such as a pod
	// start or a volume expansion, before it sets Degraded. Reconciliation continues afterward.
	//
	// +optional
	// +kubebuilder:default=600
	// +kubebuilder:validation:Minimum=10
	// +kubebuilder:validation:Maximum=86400
	ProgressDeadlineSeconds int32 `json:"progressDeadlineSeconds,omitempty"`
	// NetworkPolicy restricts connections to the OpenBao pods.
	//
	// +optional
	NetworkPolicy NetworkPolicy `json:"networkPolicy,omitzero"`
	// DeletionPolicy determines whether the data volumes are deleted with the OpenBaoCluster.
	//
	// +optional
	// +kubebuilder:default=Retain
	DeletionPolicy DeletionPolicy `json:"deletionPolicy,omitempty"`
	// Paused stops the controller from making changes, including certificate renewal, to allow
	// manual maintenance. The status is still updated.
	//
	// +optional
	Paused bool `json:"paused,omitempty"`
}

// ReadReplicas configures permanent Raft non-voters.
type ReadReplicas struct {
	// Replicas is the number of read replicas, from 0 to 50.
	//
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=50
	Replicas int32 `json:"replicas,omitempty"`
}

// Storage configures the data volume of each node.
//
// +kubebuilder:validation:XValidation:rule="has(self.storageClassName) == has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)",message="storageClassName is immutable"
type Storage struct {
	// Size is the capacity of each volume. Expanding existing volumes requires a StorageClass that
	// allows it. Decreasing the size cancels a failed expansion, but never shrinks a volume.
	//
	// +required
	// +kubebuilder:validation:XValidation:rule="isQuantity(string(self)) && quantity(string(self)).isGreaterThan(quantity('0'))",message="size must be a positive quantity, such as 10Gi"
	Size resource.Quantity `json:"size"`
	// StorageClassName is the StorageClass of the volumes. If it is unset, the default StorageClass
	// is used. This field is immutable.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	StorageClassName *string `json:"storageClassName,omitempty"`
}

// TLSMode selects the source of the serving certificate.
//
// +kubebuilder:validation:Enum=Managed;Secret
type TLSMode string

const (
	// TLSManaged makes the controller issue the certificate from a dedicated CA.
	TLSManaged TLSMode = "Managed"
	// TLSSecret uses an existing Secret, such as one that cert-manager maintains.
	TLSSecret TLSMode = "Secret"
)

// TLS configures the serving certificate.
//
// +kubebuilder:validation:XValidation:rule="(self.mode == 'Secret') == has(self.secretName)",message="tls.secretName must be set if and only if mode is Secret"
type TLS struct {
	// Mode selects the source of the certificate. With Managed, the controller issues it from a
	// dedicated CA. With Secret, it is read from secretName.
	//
	// +optional
	// +kubebuilder:default=Managed
	Mode TLSMode `json:"mode,omitempty"`
	// SecretName is the name of a Secret that contains tls.crt, tls.key and ca.crt. It must be set
	// if and only if mode is Secret.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	SecretName string `json:"secretName,omitempty"`
	// ExtraNames lists DNS names and IP addresses to include in a managed certificate in addition
	// to the in-cluster names.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=50
	// +kubebuilder:validation:items:MaxLength=253
	// +kubebuilder:validation:items:XValidation:rule="isIP(self) || self.matches('^([*][.])?[-_A-Za-z0-9]+([.][-_A-Za-z0-9]+)*$')",message="extraNames must be DNS names or IP addresses without a scheme or port"
	ExtraNames []string `json:"extraNames,omitempty"`
}

// Seal configures auto-unseal. Losing the seal key makes all data unrecoverable.
//
// +kubebuilder:validation:XValidation:rule="has(self.static) != has(self.hcl)",message="exactly one of seal.static and seal.hcl must be set"
// +kubebuilder:validation:XValidation:rule="has(self.static) == has(oldSelf.static)",message="the seal type is immutable, because seal migration is not supported"
type Seal struct {
	// Static uses a key from a Secret in the same namespace. Exactly one of static and hcl must be
	// set.
	//
	// +optional
	Static *StaticSeal `json:"static,omitempty"`
	// HCL is the OpenBao configuration of any other auto-unseal mechanism: one seal stanza and, if
	// required, a plugin stanza. It is stored in a ConfigMap and must not contain secrets.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=16384
	HCL string `json:"hcl,omitempty"`
	// SecretName is the name of a Secret with credentials for the seal in hcl. Its keys are exposed
	// as files in /openbao/seal and as environment variables.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	SecretName string `json:"secretName,omitempty"`
}

// StaticSeal refers to 32-byte seal keys in a Secret in the same namespace.
//
// +kubebuilder:validation:XValidation:rule="!has(self.previousKey) || self.previousKey != self.key",message="previousKey must differ from key"
type StaticSeal struct {
	// SecretName is the name of the Secret.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	SecretName string `json:"secretName"`
	// Key is the Secret data key that holds the current seal key. It is also the permanent ID of
	// that seal key.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9]([-._A-Za-z0-9]*[A-Za-z0-9])?$`
	Key string `json:"key"`
	// PreviousKey is the Secret data key that holds the previous seal key during a rotation. The
	// SealReady condition reports when it can be removed.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9]([-._A-Za-z0-9]*[A-Za-z0-9])?$`
	PreviousKey string `json:"previousKey,omitempty"`
}

// InitMode selects how OpenBao is initialized.
//
// +kubebuilder:validation:Enum=Self;Operator
type InitMode string

const (
	// InitSelf uses OpenBao's self-initialization, which exposes no root token.
	InitSelf InitMode = "Self"
	// InitOperator makes the controller call sys/init and store the root token in a Secret.
	InitOperator InitMode = "Operator"
)

// Init configures initialization.
//
// +kubebuilder:validation:XValidation:rule="self.mode != 'Self' || has(self.adminCASecretName) || has(self.requests) || has(self.restore)",message="self-initialization leaves no root token; set adminCASecretName, or add requests that configure an auth method for administrators"
type Init struct {
	// Mode selects how OpenBao is initialized. With Self, OpenBao initializes itself and exposes no
	// root token. With Operator, the controller initializes it and stores the root token in the
	// Secret NAME-root-token.
	//
	// +optional
	// +kubebuilder:default=Self
	Mode InitMode `json:"mode,omitempty"`
	// AdminCASecretName is the name of a Secret that contains ca.crt. Client certificates issued by
	// that CA grant full access to OpenBao.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	AdminCASecretName string `json:"adminCASecretName,omitempty"`
	// Requests are sent in order during initialization, after the controller's own requests. They
	// must not contain secrets.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=64
	Requests []InitRequest `json:"requests,omitempty"`
	// Restore initializes the cluster from a backup, in which case mode, adminCASecretName and requests
	// are not used. It has no effect on a cluster that has data, so it can remain in the manifest.
	//
	// +optional
	Restore *Restore `json:"restore,omitempty"`
	// IgnoreBackupsUpTo allows initialization without restoring the newest backup in spec.snapshots. It
	// must be the name of that backup, as CLUSTERID/TIMESTAMP.snap, so it never applies to later
	// backups. Ignored backups are not deleted.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=62
	// +kubebuilder:validation:Pattern=`^[-0-9a-f]{36}/[0-9]{8}T[0-9]{6}[.][0-9]{3}Z[.]snap$`
	IgnoreBackupsUpTo string `json:"ignoreBackupsUpTo,omitempty"`
}

// InitRequest is an OpenBao write request that is sent during initialization.
type InitRequest struct {
	// Name identifies the request in error messages. The prefix baokms- is reserved for the
	// controller.
	//
	// +required
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z][-A-Za-z0-9]*$') && !self.startsWith('baokms-')",message="name must start with a letter, contain only letters, digits and hyphens, and not start with baokms-"
	Name string `json:"name"`
	// Path is the API path to write to, such as sys/auth/oidc.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1024
	Path string `json:"path"`
	// Data is the request body. In Self mode it must not contain null values, and eval_source
	// must be env, request or response.
	//
	// +optional
	// +kubebuilder:pruning:PreserveUnknownFields
	// +kubebuilder:validation:Type=object
	Data *apiextensionsv1.JSON `json:"data,omitempty"`
}

// Autopilot configures Raft autopilot. Unset fields use OpenBao's defaults.
type Autopilot struct {
	// CleanupDeadServers enables the automatic removal of dead servers from Raft. It takes effect
	// only with at least three voters.
	//
	// +optional
	CleanupDeadServers bool `json:"cleanupDeadServers,omitempty"`
	// DeadServerLastContactThreshold is the time without leader contact after which a server is
	// considered dead. The minimum is 1m. A removed server can rejoin only with an empty volume.
	//
	// +optional
	// +kubebuilder:default="24h"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=40
	// +kubebuilder:validation:XValidation:rule="self.matches('^([0-9]{1,6}(h|m|s)){1,3}$') && duration(self) >= duration('1m')",message="deadServerLastContactThreshold must be a duration of at least 1m, such as 24h"
	DeadServerLastContactThreshold metav1.Duration `json:"deadServerLastContactThreshold,omitzero"`
	// LastContactThreshold is the time without leader contact after which a server is considered
	// unhealthy.
	//
	// +optional
	// +kubebuilder:default="10s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=40
	// +kubebuilder:validation:XValidation:rule="self.matches('^([0-9]{1,6}(h|m|s)){1,3}$') && duration(self) >= duration('1s')",message="lastContactThreshold must be a duration of at least 1s, such as 10s"
	LastContactThreshold metav1.Duration `json:"lastContactThreshold,omitzero"`
	// ServerStabilizationTime is how long a new server must be healthy before it becomes a voter.
	//
	// +optional
	// +kubebuilder:default="10s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=40
	// +kubebuilder:validation:XValidation:rule="self.matches('^([0-9]{1,6}(h|m|s)){1,3}$') && duration(self) >= duration('1s')",message="serverStabilizationTime must be a duration of at least 1s, such as 10s"
	ServerStabilizationTime metav1.Duration `json:"serverStabilizationTime,omitzero"`
	// MaxTrailingLogs is the number of Raft log entries by which a healthy server may lag behind
	// the leader.
	//
	// +optional
	// +kubebuilder:default=1000
	// +kubebuilder:validation:Minimum=1
	MaxTrailingLogs int64 `json:"maxTrailingLogs,omitempty"`
}

// KMSKey identifies a Transit key that a KMS provider uses.
type KMSKey struct {
	// MountPath is the mount path of the Transit secrets engine.
	//
	// +required
	// +kubebuilder:validation:MaxLength=255
	// +kubebuilder:validation:Pattern=`^[-_A-Za-z0-9]+(/[-_A-Za-z0-9]+)*$`
	MountPath string `json:"mountPath"`
	// KeyName is the name of the Transit key.
	//
	// +required
	// +kubebuilder:validation:MaxLength=255
	// +kubebuilder:validation:Pattern=`^[-_A-Za-z0-9]([-._A-Za-z0-9]*[-_A-Za-z0-9])?$`
	KeyName string `json:"keyName"`
}

// Service configures the Service that clients connect to.
type Service struct {
	// Type is the Service type: ClusterIP, NodePort or LoadBalancer.
	//
	// +optional
	// +kubebuilder:default=ClusterIP
	// +kubebuilder:validation:Enum=ClusterIP;NodePort;LoadBalancer
	Type corev1.ServiceType `json:"type,omitempty"`
	// Annotations are added to the Service, for example to configure a load balancer.
	//
	// +optional
	Annotations map[string]string `json:"annotations,omitempty"`
}

// UpgradeStrategy selects how a new version is rolled out.
//
// +kubebuilder:validation:Enum=RollingUpdate;BlueGreen
type UpgradeStrategy string

const (
	// RollingUpdate restarts one node at a time, ending with the leader.
	RollingUpdate UpgradeStrategy = "RollingUpdate"
	// BlueGreen adds new nodes and then removes the old ones. Reverting spec.version rolls the
	// upgrade back until the first old node is removed.
	BlueGreen UpgradeStrategy = "BlueGreen"
)

// Upgrade configures the rollout of a new version or image.
type Upgrade struct {
	// Strategy is RollingUpdate, which restarts one node at a time, or BlueGreen, which adds new
	// nodes before removing the old ones. A change during an upgrade applies to the next upgrade.
	//
	// +optional
	// +kubebuilder:default=RollingUpdate
	Strategy UpgradeStrategy `json:"strategy,omitempty"`
	// AcceptOutage allows upgrading a cluster with one or two voters, which is unavailable while a
	// voter restarts.
	//
	// +optional
	AcceptOutage bool `json:"acceptOutage,omitempty"`
}

// DeletionPolicy determines whether the data volumes are deleted with the OpenBaoCluster.
//
// +kubebuilder:validation:Enum=Retain;DeleteVolumes
type DeletionPolicy string

const (
	// DeletionRetain keeps the volumes. A new OpenBaoCluster with the same name reuses them.
	DeletionRetain DeletionPolicy = "Retain"
	// DeletionDeleteVolumes deletes the volumes, which destroys all keys.
	DeletionDeleteVolumes DeletionPolicy = "DeleteVolumes"
)

// OpenBaoClusterList is a list of OpenBaoClusters.
//
// +kubebuilder:object:root=true
type OpenBaoClusterList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitzero"`
	Items           []OpenBaoCluster `json:"items"`
}
