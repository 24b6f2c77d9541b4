package v1alpha1

// ConditionAPIServerReadable is True while the node reporter can read the local API server's
// metrics. The condition is absent if the reporter is not configured to read them.
const ConditionAPIServerReadable = "APIServerReadable"

// ConditionAPIServerEncrypting is True if the local API server was observed to encrypt with the
// provider. It is False if the API server does not use the provider or writes plaintext.
const ConditionAPIServerEncrypting = "APIServerEncrypting"

// APIServerReport is the encryption-at-rest state exposed by an API server's metrics.
type APIServerReport struct {
	// IDHash identifies the API server instance: "sha256:" followed by 64 hexadecimal digits. It is
	// unset if the API server does not expose it.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=71
	IDHash string `json:"idHash,omitempty"`
	// ConfigurationHash is the SHA-256 hash of the loaded EncryptionConfiguration file, in the same
	// format as idHash. It is unset if the API server does not expose it.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=71
	ConfigurationHash string `json:"configurationHash,omitempty"`
	// KeyIDHashes lists the hash of the current key_id of each KMS v2 provider, including providers
	// from other vendors.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=43
	KeyIDHashes []string `json:"keyIDHashes,omitempty"`
	// WriteKeyIDHashes is the subset of keyIDHashes whose provider has encrypted an object since
	// the API server last loaded its EncryptionConfiguration.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=43
	WriteKeyIDHashes []string `json:"writeKeyIDHashes,omitempty"`
	// EncryptedResources lists up to 64 resources that the API server was observed to encrypt with a
	// KMS v2 provider under its current EncryptionConfiguration. Secrets come first. It is empty
	// before Kubernetes 1.32.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=317
	EncryptedResources []string `json:"encryptedResources,omitempty"`
	// PlaintextResources lists up to 16 resources that the API server was observed to write
	// unencrypted with its current EncryptionConfiguration. It considers Secrets and every resource
	// that the API server has encrypted or decrypted since it started.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=317
	PlaintextResources []string `json:"plaintextResources,omitempty"`
	// UnattributedPlaintext is true if the API server has written plaintext since it started, and
	// does not count writes by resource, as before Kubernetes 1.32.
	//
	// +optional
	UnattributedPlaintext bool `json:"unattributedPlaintext,omitempty"`
	// SecretsOmitted is true if the API server has read a Secret that its current
	// EncryptionConfiguration does not cover.
	//
	// +optional
	SecretsOmitted bool `json:"secretsOmitted,omitempty"`
	// ReloadFailing is true if the API server has failed to load a changed EncryptionConfiguration in
	// the last few minutes, and has not loaded one since.
	//
	// +optional
	ReloadFailing bool `json:"reloadFailing,omitempty"`
	// UnreadableResources lists up to 16 resources that the API server failed to decrypt in the last
	// five minutes.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=317
	UnreadableResources []string `json:"unreadableResources,omitempty"`
	// Readiness is the API server's response at /readyz. It is unset if that could not be read.
	//
	// +optional
	Readiness *APIServerReadiness `json:"readiness,omitempty"`
}

// APIServerReadiness is the result of an API server's readiness checks.
type APIServerReadiness struct {
	// FailedChecks lists up to 16 checks that fail, starting with the KMS checks. It is empty if the
	// API server is ready.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=128
	FailedChecks []string `json:"failedChecks,omitempty"`
}
