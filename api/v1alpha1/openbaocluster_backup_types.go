package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Snapshots configures Raft snapshots. Besides the schedule, a snapshot is taken after
// initialization, before each upgrade, when a Transit key gets a new version and when the
// kms.baokms.io/snapshot annotation is set.
//
// +kubebuilder:validation:XValidation:rule="has(self.claimName) != has(self.s3)",message="exactly one of snapshots.claimName and snapshots.s3 must be set"
type Snapshots struct {
	// Schedule is a cron expression, evaluated in UTC.
	//
	// +optional
	// +kubebuilder:default="0 */6 * * *"
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=100
	Schedule string `json:"schedule,omitempty"`
	// Keep is the number of most recent snapshots to retain. Snapshots of other OpenBaoClusters and
	// the last snapshot that contains a version of a Transit key are never deleted.
	//
	// +optional
	// +kubebuilder:default=28
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000
	Keep int32 `json:"keep,omitempty"`
	// MinAge is how long every snapshot is retained, regardless of keep.
	//
	// +optional
	// +kubebuilder:default="168h"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=40
	// +kubebuilder:validation:XValidation:rule="self.matches('^([0-9]{1,5}(h|m|s)){1,3}$') && duration(self) >= duration('1s')",message="minAge must be a duration of at least 1s, such as 168h"
	MinAge metav1.Duration `json:"minAge,omitzero"`
	// ClaimName is the name of an existing PersistentVolumeClaim that stores the snapshots. The
	// controller sets the reclaim policy of its volume to Retain and never deletes it.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ClaimName string `json:"claimName,omitempty"`
	// S3 stores the snapshots in an S3-compatible bucket.
	//
	// +optional
	S3 *S3Store `json:"s3,omitempty"`
	// ServiceAccount configures the ServiceAccount NAME-snapshot, whose Jobs take, check and restore
	// backups.
	//
	// +optional
	ServiceAccount ServiceAccount `json:"serviceAccount,omitzero"`
}

// S3Store is a location in an S3-compatible bucket.
type S3Store struct {
	// Endpoint is the URL of the S3 API, without the bucket name.
	//
	// +optional
	// +kubebuilder:default="https://s3.amazonaws.com"
	// +kubebuilder:validation:MaxLength=300
	// +kubebuilder:validation:Pattern=`^https?://[-.:\[\]A-Za-z0-9]+/?$`
	Endpoint string `json:"endpoint,omitempty"`
	// Bucket is the name of an existing bucket.
	//
	// +required
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9][-._A-Za-z0-9]+[A-Za-z0-9]$`
	Bucket string `json:"bucket"`
	// Prefix is the folder in the bucket. Give each OpenBaoCluster its own prefix.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=255
	// +kubebuilder:validation:Pattern=`^([-_A-Za-z0-9][-._A-Za-z0-9]*/?)*$`
	Prefix string `json:"prefix,omitempty"`
	// Region is the bucket's region. If it is unset, it is requested from the server.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[-_A-Za-z0-9]*$`
	Region string `json:"region,omitempty"`
	// CredentialsSecretName is the name of a Secret that contains AWS_ACCESS_KEY_ID,
	// AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN. If it is unset, the Jobs use the AWS
	// workload identity of their ServiceAccount.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	CredentialsSecretName string `json:"credentialsSecretName,omitempty"`
	// CASecretName is the name of a Secret whose ca.crt verifies the endpoint's certificate. If it
	// is unset, public CAs are trusted.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	CASecretName string `json:"caSecretName,omitempty"`
}

// Restore selects a backup in the location that spec.snapshots configures.
type Restore struct {
	// ClusterID is the ID of the cluster to restore, which is also the folder of its backups.
	//
	// +required
	// +kubebuilder:validation:MaxLength=36
	// +kubebuilder:validation:Pattern=`^[-0-9a-f]{36}$`
	ClusterID string `json:"clusterID"`
	// Snapshot is a file name in that folder, such as 20261224T060000.000Z.snap. Defaults to the
	// newest one. Skipping newer backups also requires ignoreBackupsUpTo.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=25
	// +kubebuilder:validation:Pattern=`^[0-9]{8}T[0-9]{6}[.][0-9]{3}Z[.]snap$`
	Snapshot string `json:"snapshot,omitempty"`
}

// RestoreStatus describes the restore that initializes or initialized the cluster.
type RestoreStatus struct {
	// File is the restored backup, as CLUSTERID/TIMESTAMP.snap. It is set once the restore Job has
	// succeeded.
	//
	// +optional
	File string `json:"file,omitempty"`
	// PodUID identifies the pod that received the backup. That pod is restarted before other nodes
	// join.
	//
	// +optional
	PodUID string `json:"podUID,omitempty"`
}

// SnapshotStatus describes a Raft snapshot that was read back from its store and verified.
type SnapshotStatus struct {
	// Time is the time at which the snapshot started.
	Time metav1.Time `json:"time"`
	// Location identifies the bucket and prefix, or the PVC.
	//
	// +optional
	Location string `json:"location,omitempty"`
	// File is the path in that location, as CLUSTERID/TIMESTAMP.snap.
	File string `json:"file"`
	// Size is the file size in bytes.
	Size int64 `json:"size"`
	// VerifiedAt is when the file was last read from the store, which is repeated every hour. It is absent
	// if that failed, and the snapshot then no longer counts as a backup.
	//
	// +optional
	VerifiedAt *metav1.Time `json:"verifiedAt,omitempty"`
	// KeyLoss is present if the snapshot lacks a key version that an earlier backup has.
	//
	// +optional
	KeyLoss *KeyLoss `json:"keyLoss,omitempty"`
	// KeyDigests identifies the latest version of each Transit key in the snapshot. The values are
	// opaque; status.kmsKeys shows the version numbers.
	//
	// +optional
	// +listType=atomic
	KeyDigests []string `json:"keyDigests,omitempty"`
	// OtherClusterIDs lists up to five other clusters that have backups in the same location.
	//
	// +optional
	// +listType=atomic
	OtherClusterIDs []string `json:"otherClusterIDs,omitempty"`
	// SealKeyID identifies the seal key that is needed to restore the snapshot.
	//
	// +optional
	SealKeyID string `json:"sealKeyID,omitempty"`
	// AdditionalSealKeyID is set if the seal had a new key, but the root key was not yet rewrapped.
	// Restoring the snapshot then requires both keys.
	//
	// +optional
	AdditionalSealKeyID string `json:"additionalSealKeyID,omitempty"`
}

// KeyLoss identifies a Transit key version that only earlier backups have. If several keys are affected,
// it describes the first one.
type KeyLoss struct {
	// MountPath is the mount path of the Transit secrets engine.
	MountPath string `json:"mountPath"`
	// KeyName is the name of the Transit key.
	KeyName string `json:"keyName"`
	// Version is the key's highest lost version.
	Version int64 `json:"version"`
	// File is the newest backup that has this version, as CLUSTERID/TIMESTAMP.snap.
	File string `json:"file"`
}

// KMSKeyStatus is the observed state of a Transit key.
type KMSKeyStatus struct {
	// MountPath is the mount path of the Transit secrets engine.
	MountPath string `json:"mountPath"`
	// KeyName is the name of the Transit key.
	KeyName string `json:"keyName"`
	// Exists is true if OpenBao returned the key.
	Exists bool `json:"exists"`
	// LatestVersion is the key's latest version when it was last found, or 0 if it was never found.
	LatestVersion int64 `json:"latestVersion"`
	// LostVersion is a version that was observed earlier, but is now missing or has another creation time.
	//
	// +optional
	LostVersion int64 `json:"lostVersion,omitempty"`
	// VersionCreated is the creation time, as OpenBao reports it, of lostVersion if that is set, and
	// otherwise of latestVersion.
	//
	// +optional
	VersionCreated string `json:"versionCreated,omitempty"`
	// BackedUpVersion is the latest version known to be in a verified snapshot, or 0 if none is.
	BackedUpVersion int64 `json:"backedUpVersion"`
	// BackupPendingSince is when the controller first observed a version without a backup. It is
	// absent if snapshots are disabled.
	//
	// +optional
	BackupPendingSince *metav1.Time `json:"backupPendingSince,omitempty"`
}
