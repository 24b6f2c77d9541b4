package retirement

// Scan summarizes the key versions used in an etcd snapshot. Because etcd records no timestamps,
// the revision determines whether a scan is recent enough.
type Scan struct {
	// SHA256 is the checksum of the scanned database, as 64 lowercase hexadecimal digits.
	//
	// +required
	// +kubebuilder:validation:Pattern=`^[0-9a-f]{64}$`
	// +kubebuilder:validation:MaxLength=64
	SHA256 string `json:"sha256"`
	// Revision is the etcd revision at which the snapshot was taken.
	//
	// +required
	// +kubebuilder:validation:Minimum=1
	Revision int64 `json:"revision"`
	// Plans lists the names of the KMSRotationPlans stored in the snapshot.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=1024
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=253
	Plans []string `json:"plans,omitempty"`
	// AfterRevision is a revision that the scanned etcd cluster had after the raised
	// min_encryption_version settled. It dates the scan of a cluster that does not store this plan,
	// and must not exceed revision.
	//
	// +optional
	// +kubebuilder:validation:Minimum=1
	AfterRevision int64 `json:"afterRevision,omitempty"`
	// Needs counts the objects encrypted through bao-kms-provider, by key version and resource.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=2048
	Needs []ScanNeed `json:"needs,omitempty"`
	// Unknown is the number of objects with an unrecognized encryption format. Such objects might
	// require any key version.
	//
	// +optional
	// +kubebuilder:validation:Minimum=0
	Unknown int64 `json:"unknown,omitempty"`
	// Source is the kind of data that was scanned, for example etcd-snapshot or kine-sqlite.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=64
	Source string `json:"source,omitempty"`
	// Incomplete is the reason why the source might lack stored objects. A scan that sets it cannot
	// justify a retirement.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Incomplete string `json:"incomplete,omitempty"`
	// Prefix is the etcd key prefix to which needs and unprotected are limited. If it is empty, they
	// include every prefix.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=512
	Prefix string `json:"prefix,omitempty"`
	// OutsidePrefix counts the values outside the prefix that were encrypted through
	// bao-kms-provider, for example by another API server that shares the etcd cluster.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=2048
	OutsidePrefix []ScanKey `json:"outsidePrefix,omitempty"`
	// EncryptionConfigSHA256 is the checksum of the EncryptionConfiguration that determined which
	// resources must be encrypted. If it is empty, unprotected includes plaintext only for Secrets
	// and for the resources in needs.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=64
	EncryptionConfigSHA256 string `json:"encryptionConfigSHA256,omitempty"`
	// Unprotected counts the objects that should be encrypted but are stored in plaintext, and the
	// objects that another provider encrypted.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=2048
	Unprotected []ScanUnprotected `json:"unprotected,omitempty"`
}

// ScanKey counts the stored values that require one Transit key version.
type ScanKey struct {
	// ProviderName is the name of the provider in the EncryptionConfiguration.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1024
	ProviderName string `json:"providerName"`
	// KeyIDHash is the hash of the key_id, in the same format as status.activeKeyIDHash.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=128
	KeyIDHash string `json:"keyIDHash"`
	// TransitVersion is the Transit key version.
	//
	// +required
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=2147483647
	TransitVersion int32 `json:"transitVersion"`
	// Live is the number of current values.
	//
	// +kubebuilder:validation:Minimum=0
	Live int64 `json:"live"`
	// Retained is the number of older, uncompacted revisions.
	//
	// +kubebuilder:validation:Minimum=0
	Retained int64 `json:"retained"`
}

// ScanUnprotected counts the objects of one resource that bao-kms-provider did not encrypt.
type ScanUnprotected struct {
	// Encryption is identity for plaintext, or the type of the other provider: aescbc, aesgcm,
	// secretbox, kms-v1 or kms-v2.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=64
	Encryption string `json:"encryption"`
	// Resource is the resource name used in etcd keys, for example secrets or example.org/things.
	//
	// +required
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:Pattern=`^[a-z0-9][-a-z0-9./]*$`
	Resource string `json:"resource"`
	// Live is the number of current objects.
	//
	// +kubebuilder:validation:Minimum=0
	Live int64 `json:"live"`
	// Retained is the number of older, uncompacted revisions.
	//
	// +kubebuilder:validation:Minimum=0
	Retained int64 `json:"retained"`
}

// ScanNeed counts the objects of one resource that require one Transit key version.
type ScanNeed struct {
	// ProviderName is the name of the provider in the EncryptionConfiguration.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1024
	ProviderName string `json:"providerName"`
	// KeyIDHash is the hash of the key_id, in the same format as status.activeKeyIDHash.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=128
	KeyIDHash string `json:"keyIDHash"`
	// TransitVersion is the Transit key version.
	//
	// +required
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=2147483647
	TransitVersion int32 `json:"transitVersion"`
	// Resource is the resource name used in etcd keys, for example secrets or example.org/things.
	//
	// +required
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:Pattern=`^[a-z0-9][-a-z0-9./]*$`
	Resource string `json:"resource"`
	// Live is the number of objects whose current revision requires the key version.
	//
	// +kubebuilder:validation:Minimum=0
	Live int64 `json:"live"`
	// Retained is the number of older, uncompacted revisions that require the key version.
	//
	// +kubebuilder:validation:Minimum=0
	Retained int64 `json:"retained"`
}
