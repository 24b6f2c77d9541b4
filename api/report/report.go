package report

import "time"

// APIVersion is the apiVersion of every document in this package.
const APIVersion = "report.baokms/v1"

// Document kinds.
const (
	KindNodeReport     = "NodeReport"
	KindRetirementPlan = "RetirementPlan"
	KindProblem        = "Problem"
)

// NodeReport is a point-in-time view of a provider's in-memory key state, including the times of
// the underlying observations.
type NodeReport struct {
	// APIVersion is report.baokms/v1.
	APIVersion string `json:"apiVersion"`
	// Kind is NodeReport.
	Kind string `json:"kind"`
	// GeneratedAt is the time at which the report was generated.
	GeneratedAt Time `json:"generatedAt"`
	// Provider identifies the reporting provider.
	Provider Provider `json:"provider"`
	// OpenBaoClusterIDHash is the hash of the cluster_id reported by OpenBao. It is unset until the
	// ID is known, and with OpenBao versions before 2.7.0.
	OpenBaoClusterIDHash string `json:"openbaoClusterIdHash,omitempty"`
	// Readiness is the health that the provider reports to the API server.
	Readiness Readiness `json:"readiness"`
	// ActiveKey is the key used for encryption while the node is ready. It is unset if the node has
	// no registry.
	ActiveKey *Key `json:"activeKey,omitempty"`
	// Rotation reports the node's rotation progress.
	Rotation Rotation `json:"rotation"`
	// Registry describes the key registry. It is unset until the registry is initialized.
	Registry *Registry `json:"registry,omitempty"`
	// Snapshots lists all Transit versions in the registry, including removed versions, in
	// ascending order. It is never null.
	//
	// +listType=atomic
	Snapshots []Snapshot `json:"snapshots"`
	// Preflight contains the results of the rotation preflight checks.
	Preflight Preflight `json:"preflight"`
	// Observations records when the underlying data was collected.
	Observations Observations `json:"observations"`
	// Usage reports whether an API server polls the provider. It is unset until the KMS socket is
	// bound.
	Usage *Usage `json:"usage,omitempty"`
	// FailedDecryptions lists up to 16 keys for which a Decrypt request failed in the last five
	// minutes. A key leaves the list earlier if a request for it succeeds, or if its version was
	// refused and is allowed again. The requests of a backup check do not count.
	//
	// +listType=atomic
	FailedDecryptions []FailedDecryption `json:"failedDecryptions,omitempty"`
}

// FailureWindow is how long a failed decryption counts against the health of a node.
const FailureWindow = 5 * time.Minute

// MaxFailedDecryptions is the maximum length of NodeReport.FailedDecryptions.
const MaxFailedDecryptions = 16

// FailedDecryption describes the failed Decrypt requests for one key.
type FailedDecryption struct {
	// Key is the key that the requests named. Its transitVersion is 0 if they named no valid version.
	Key `json:",inline"`
	// ErrorClass is the error class of the last failure. See docs/troubleshoot.md.
	ErrorClass string `json:"errorClass"`
	// Retired is true if the node has retired the version. In memory mode, snapshots omits such a
	// version if OpenBao blocked it when the provider started.
	Retired bool `json:"retired,omitempty"`
}

// UsageState describes whether an API server polls the provider.
type UsageState string

// Values of UsageState. An API server calls Status on each configured provider every minute.
const (
	UsagePolled  UsageState = "polled"  // Status was called in the last three minutes
	UsageUnused  UsageState = "unused"  // Status was not called for three minutes
	UsageUnknown UsageState = "unknown" // the provider started recently and has not been called
)

// Usage describes KMS Status calls, excluding those from this project's commands. A polled provider
// is listed in an EncryptionConfiguration, but is not necessarily used for writes.
type Usage struct {
	// State is polled, unused (no call for three minutes), or unknown (no call since a more recent
	// start).
	State UsageState `json:"state"`
	// LastStatusAt is the time of the last call since the provider started.
	LastStatusAt Time `json:"lastStatusAt,omitempty"`
}

// IsUnused reports whether the provider is known to be unused. u may be nil.
func (u *Usage) IsUnused() bool { return u != nil && u.State == UsageUnused }

// Provider identifies the reporting provider.
type Provider struct {
	// Name is the configured transit.keyIdScope.providerName.
	Name string `json:"name"`
	// Version is the version of the provider binary.
	Version string `json:"version"`
	// Fingerprint is the configuration fingerprint. It must be the same on all nodes of a cluster.
	Fingerprint string `json:"fingerprint"`
}

// Readiness is the health reported by the KMS Status call and the /ready endpoint.
type Readiness struct {
	// Ready is true if KMS Status is healthy and the provider accepts Encrypt requests.
	Ready bool `json:"ready"`
	// Reasons lists codes that explain why the provider is not ready. The first is reported to the
	// API server. The list is never null. See docs/troubleshoot.md.
	//
	// +listType=atomic
	Reasons []string `json:"reasons"`
	// Stale is true if the last metadata validation is older than the provider's
	// status.statusMaxStaleness setting.
	Stale bool `json:"stale"`
	// PersistenceDegraded is true while the provider is retrying a failed registry save.
	PersistenceDegraded bool `json:"persistenceDegraded"`
	// MetadataErrorClass is the error class of the last metadata probe, if it failed.
	MetadataErrorClass string `json:"metadataErrorClass,omitempty"`
	// DeepErrorClass is the error class of the last deep probe, if it failed.
	DeepErrorClass string `json:"deepErrorClass,omitempty"`
}

// Key identifies one Transit key version.
type Key struct {
	// KeyIDHash is the hash of the key_id, encoded as 43 base64url characters.
	KeyIDHash string `json:"keyIdHash"`
	// TransitVersion is the Transit key version, starting at 1.
	TransitVersion int `json:"transitVersion"`
}

// RotationState is the state of key rotation on a node.
type RotationState string

// Values of RotationState. See docs/operate.md.
const (
	RotationActive  RotationState = "active"  // nothing is pending
	RotationPending RotationState = "pending" // a newer version is awaiting promotion
	RotationUnknown RotationState = "unknown" // there is no registry
)

// Rotation reports a node's rotation progress.
type Rotation struct {
	// State is active, pending or unknown.
	State RotationState `json:"state"`
	// Pending describes the version awaiting promotion. It is set if and only if state is pending.
	Pending *Pending `json:"pending,omitempty"`
}

// Pending describes a key version that is awaiting promotion.
type Pending struct {
	Key `json:",inline"`
	// Observations is the number of metadata probes that reported this version as the latest.
	Observations int `json:"observations"`
	// Required is the number of observations required by rotation.requireStableObservationCount.
	Required int `json:"required"`
	// Stable is true once the required number of observations has been persisted.
	Stable bool `json:"stable"`
	// EstimatedPromotion is the time at which this process's activation delay expires. The next
	// successful metadata probe promotes the version, so the time can be in the past. It is unset
	// while the delay is not running.
	EstimatedPromotion Time `json:"estimatedPromotion,omitempty"`
}

// CheckpointState describes whether the state files match the in-memory registry.
type CheckpointState string

// Values of CheckpointState.
const (
	// CheckpointConfirmed means that the state file and the checkpoint matched the reported
	// registry when they were last written or verified.
	CheckpointConfirmed CheckpointState = "confirmed"
	// CheckpointOutstanding means that a failed save is being retried. Each file matches either the
	// reported registry or its successor.
	CheckpointOutstanding CheckpointState = "save_outstanding"
	// CheckpointConflict means that a file has unexpected content.
	CheckpointConflict CheckpointState = "conflict"
	// CheckpointUnreadable means that a file cannot be read.
	CheckpointUnreadable CheckpointState = "unreadable"
	// CheckpointNone means that the node persists no state. It rebuilds the registry at startup,
	// and its configuration specifies the retired versions.
	CheckpointNone CheckpointState = "none"
)

// Registry is the published key registry.
type Registry struct {
	// Generation starts at 1 and increases with each saved state.
	Generation uint64 `json:"generation"`
	// StateHash identifies the registry content for review: "sha256:" followed by 64 hexadecimal
	// digits.
	StateHash string `json:"stateHash"`
	// Checkpoint describes whether the state files match the registry. It is confirmed,
	// save_outstanding, conflict, unreadable, or none if the node persists no state.
	Checkpoint CheckpointState `json:"checkpoint"`
	// Origin is "adopted" if the registry was initialized from a key that had already been rotated,
	// and is unset otherwise. An adopted registry has no record of earlier retirements.
	Origin string `json:"origin,omitempty"`
	// AdoptedVersions lists the versions adopted at initialization, in ascending order.
	//
	// +listType=atomic
	AdoptedVersions []int `json:"adoptedVersions,omitempty"`
}

// OriginAdopted is the only non-empty value of Registry.Origin.
const OriginAdopted = "adopted"

// SnapshotState determines how a key version can be used. See docs/design/registry.md.
type SnapshotState string

// Values of SnapshotState. Active, pending and retired versions are retained for decryption.
const (
	SnapshotActive   SnapshotState = "active"
	SnapshotPending  SnapshotState = "pending"
	SnapshotRetired  SnapshotState = "retired"
	SnapshotRemoved  SnapshotState = "removed"
	SnapshotRejected SnapshotState = "rejected"
)

// Snapshot is the registry entry for one Transit key version.
type Snapshot struct {
	Key `json:",inline"`
	// State is active, pending, retired, removed or rejected.
	State SnapshotState `json:"state"`
}

// Observations records when the data in a report was collected.
type Observations struct {
	// Metadata describes the last probe of the Transit key's metadata.
	Metadata MetadataObservation `json:"metadata"`
	// DeepProbe describes the last encrypt and decrypt round trip.
	DeepProbe DeepObservation `json:"deepProbe"`
	// State describes the last successful write or verification of the state files.
	State StateObservation `json:"state"`
}

// MetadataObservation describes the last probe of the Transit key's metadata.
type MetadataObservation struct {
	// ProbedAt is the start time of the last probe, regardless of its outcome.
	ProbedAt Time `json:"probedAt,omitempty"`
	// ValidatedAt is the time of the last successful probe.
	ValidatedAt Time `json:"validatedAt,omitempty"`
	// Seen is the most recent metadata that matched the required key profile, if any.
	Seen *KeyMetadata `json:"seen,omitempty"`
}

// KeyMetadata is the Transit key metadata returned by OpenBao. A minimum version of 0 or 1 imposes
// no restriction.
type KeyMetadata struct {
	// At is the time at which the metadata was read.
	At Time `json:"at"`
	// LatestVersion is the newest version of the key.
	LatestVersion int `json:"latestVersion"`
	// MinDecryptionVersion is the lowest version allowed for decryption.
	MinDecryptionVersion int `json:"minDecryptionVersion"`
	// MinEncryptionVersion is the lowest version allowed for encryption.
	MinEncryptionVersion int `json:"minEncryptionVersion"`
	// MinAvailableVersion is the lowest version that OpenBao still stores.
	MinAvailableVersion int `json:"minAvailableVersion"`
}

// DeepObservation describes the last encrypt and decrypt round trip of random data.
type DeepObservation struct {
	// ProbedAt is the start time of the last round trip, regardless of its outcome.
	ProbedAt Time `json:"probedAt,omitempty"`
	// KeyIDHash is the hash of the probed key_id.
	KeyIDHash string `json:"keyIdHash,omitempty"`
}

// StateObservation describes the last successful write or verification of the state files.
type StateObservation struct {
	// ConfirmedAt is the last time at which the state file and the checkpoint were known to match
	// the reported registry.
	ConfirmedAt Time `json:"confirmedAt,omitempty"`
}
