package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Condition types of an OpenBaoCluster, in addition to ConditionReady. See
// docs/design/openbao-cluster.md.
const (
	// ConditionDegraded is True while the cluster has a problem that needs attention.
	ConditionDegraded = "Degraded"
	// ConditionTLSReady indicates that a valid serving certificate is available.
	ConditionTLSReady = "TLSReady"
	// ConditionSealReady indicates that the seal configuration matches the stored data and that no
	// seal key rotation is in progress.
	ConditionSealReady = "SealReady"
	// ConditionPrerequisitesMet indicates that the StorageClass and the objects in spec.pods exist, no object
	// is stuck terminating, and no CA is about to expire.
	ConditionPrerequisitesMet = "PrerequisitesMet"
	// ConditionRestoreVerified indicates that the most recent restore drill succeeded with the
	// current seal.
	ConditionRestoreVerified = "RestoreVerified"
	// ConditionInitialized indicates that OpenBao is initialized.
	ConditionInitialized = "Initialized"
	// ConditionAvailable indicates that the cluster has a leader and can accept writes.
	ConditionAvailable = "Available"
	// ConditionRaftHealthy indicates that all desired nodes have joined Raft and are healthy.
	ConditionRaftHealthy = "RaftHealthy"
	// ConditionUpToDate indicates that every OpenBao pod runs the desired revision and version.
	ConditionUpToDate = "UpToDate"
	// ConditionPoliciesReady indicates that the managed policies match their approved text.
	ConditionPoliciesReady = "PolicyReconciliationReady"
	// ConditionSnapshotsReady indicates that the most recent snapshot attempt succeeded.
	ConditionSnapshotsReady = "SnapshotsReady"
	// ConditionKMSKeysReady indicates that every key in spec.kmsKeys exists and, if snapshots are
	// enabled, that its latest version is backed up.
	ConditionKMSKeysReady = "KMSKeysReady"
	// ConditionStorageReady indicates that every volume has at least the requested capacity.
	ConditionStorageReady = "StorageReady"
)

// OpenBaoClusterStatus defines the observed state of an OpenBaoCluster.
type OpenBaoClusterStatus struct {
	// ObservedGeneration is the metadata.generation that this status reflects, or -1 before the
	// first reconciliation.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// Initialized is true once OpenBao has been initialized. It is never reset.
	//
	// +optional
	Initialized bool `json:"initialized,omitempty"`
	// SelfInitialized is true if spec.init.mode was Self when the cluster was initialized, restored or
	// started from existing volumes.
	//
	// +optional
	SelfInitialized bool `json:"selfInitialized,omitempty"`
	// InitializationFailure describes a failed self-initialization. It is cleared when
	// initialization is restarted or succeeds.
	//
	// +optional
	InitializationFailure *InitializationFailure `json:"initializationFailure,omitempty"`
	// ClusterID is the cluster ID that OpenBao reports. All nodes share it.
	//
	// +optional
	ClusterID string `json:"clusterID,omitempty"`
	// Version is the highest OpenBao version among the healthy nodes when a leader was last
	// reachable.
	//
	// +optional
	Version string `json:"version,omitempty"`
	// Upgrade describes the upgrade in progress, if any.
	//
	// +optional
	Upgrade *UpgradeStatus `json:"upgrade,omitempty"`
	// Voters summarizes Raft voting membership. It is absent while no leader is reachable.
	//
	// +optional
	Voters *Voters `json:"voters,omitempty"`
	// Members is the Raft membership when a leader was last reachable.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	Members []RaftMember `json:"members,omitempty"`
	// LastGoodRevision identifies the most recent pod template and configuration that a leader has
	// run. A pod that is deleted or evicted is re-created with this revision.
	//
	// +optional
	LastGoodRevision string `json:"lastGoodRevision,omitempty"`
	// UpdateRevision identifies the desired pod template and configuration.
	//
	// +optional
	UpdateRevision string `json:"updateRevision,omitempty"`
	// LeaderTransfer describes the leadership transfer in progress, if any.
	//
	// +optional
	LeaderTransfer *LeaderTransferStatus `json:"leaderTransfer,omitempty"`
	// ReadReplicas is the number of healthy read replicas.
	//
	// +optional
	ReadReplicas int32 `json:"readReplicas,omitempty"`
	// Policies is the result of the last verification of the managed policies. It is absent if
	// spec.reconcilePolicies is false.
	//
	// +optional
	Policies *PoliciesStatus `json:"policies,omitempty"`
	// LastSnapshot is the most recent successful snapshot that the controller observed.
	//
	// +optional
	LastSnapshot *SnapshotStatus `json:"lastSnapshot,omitempty"`
	// KMSKeys shows whether each key in spec.kmsKeys exists and is backed up, as of the last time that
	// the key could be read. If snapshots are enabled, it also lists the other Transit keys.
	//
	// +optional
	// +listType=map
	// +listMapKey=mountPath
	// +listMapKey=keyName
	KMSKeys []KMSKeyStatus `json:"kmsKeys,omitempty"`
	// Restore is present if the cluster is initialized from a backup.
	//
	// +optional
	Restore *RestoreStatus `json:"restore,omitempty"`
	// RestoreDrills holds the results of restore drills. It is absent until one has finished.
	//
	// +optional
	RestoreDrills *RestoreDrillStatus `json:"restoreDrills,omitempty"`
	// Seal describes the seal in use. It is absent until a leader has been observed.
	//
	// +optional
	Seal *SealStatus `json:"seal,omitempty"`
	// Certificates lists the expiry times of the serving certificate and the CAs.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	Certificates []CertificateStatus `json:"certificates,omitempty"`
	// CABundle is the public bundle of the managed TLS CA, in PEM. If the TLS Secrets are deleted, the
	// controller verifies the running nodes with it to recover the CA.
	//
	// +optional
	CABundle string `json:"caBundle,omitempty"`
	// Summary shows the healthy and desired voter counts for display, such as "3/3".
	//
	// +optional
	Summary string `json:"summary,omitempty"`
	// Conditions contains TLSReady, Initialized, Available, RaftHealthy, StorageReady, Degraded and
	// Ready. SnapshotsReady and PolicyReconciliationReady are present if those features are
	// enabled. Messages give the cause of a problem and its remedy.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// InitializationFailure is a self-initialization error that OpenBao reported.
type InitializationFailure struct {
	// Request is the name of the initialization request that failed, if it is known.
	//
	// +optional
	Request string `json:"request,omitempty"`
	// Message is the error message from OpenBao.
	Message string `json:"message"`
}

// Voters summarizes Raft voting membership.
type Voters struct {
	// Desired is the number of voters requested in spec.replicas.
	Desired int32 `json:"desired"`
	// Joined is the number of voters in the Raft configuration.
	Joined int32 `json:"joined"`
	// Healthy is the number of healthy voters.
	Healthy int32 `json:"healthy"`
	// FailureTolerance is the number of voters that can fail without loss of quorum.
	FailureTolerance int32 `json:"failureTolerance"`
	// Leader is the name of the leader's pod.
	//
	// +optional
	Leader string `json:"leader,omitempty"`
}

// UpgradeStatus describes an upgrade in progress. Changes to spec.replicas and spec.autopilot are
// deferred until it completes, except that a rolling update allows scaling up.
type UpgradeStatus struct {
	// From is the version at the start of the upgrade.
	From string `json:"from"`
	// To is the target version.
	To string `json:"to"`
	// Strategy is the strategy that was in effect when the upgrade started.
	Strategy UpgradeStrategy `json:"strategy"`
	// Snapshot is the name suffix of the pre-upgrade snapshot Job.
	//
	// +optional
	Snapshot string `json:"snapshot,omitempty"`
	// StartOrdinal is the ordinal of the first voter pod after the upgrade.
	StartOrdinal int32 `json:"startOrdinal"`
	// Voters is the number of voters after the upgrade.
	Voters int32 `json:"voters"`
}

// PoliciesStatus is the result of verifying the managed policies.
type PoliciesStatus struct {
	// Revision is a digest of the desired policies that this status reflects.
	//
	// +optional
	Revision string `json:"revision,omitempty"`
	// LastVerified is the last time that all policies were verified or restored.
	//
	// +optional
	LastVerified *metav1.Time `json:"lastVerified,omitempty"`
	// RetryAfter is the earliest time of the next attempt after a failure.
	//
	// +optional
	RetryAfter *metav1.Time `json:"retryAfter,omitempty"`
	// Observed lists the result for each policy.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	Observed []ObservedPolicy `json:"observed,omitempty"`
}

// ObservedPolicy is the verification result of one managed policy.
type ObservedPolicy struct {
	// Name is the name of the ACL policy in OpenBao.
	Name string `json:"name"`
	// Digest is the digest of the policy text, in the form sha256:HEX. It is absent if the policy
	// could not be verified or restored.
	//
	// +optional
	Digest string `json:"digest,omitempty"`
}
