package report

// ConfidenceLimited is the only value of Preflight.Confidence. The state of a single node cannot
// prove that a key version is no longer needed.
const ConfidenceLimited = "limited"

// Preflight check IDs. Each corresponds to the doctor check of the same name
// (docs/design/config-and-cli.md), but is evaluated from the provider's in-memory state.
const (
	CheckTransitKey         = "transit.key"         // the key's metadata can be read
	CheckTransitUpsert      = "transit.upsert"      // the mount creates no key on encrypt
	CheckTransitProfile     = "transit.profile"     // the key has the required profile
	CheckTransitRoundTrip   = "transit.roundtrip"   // the active version encrypts and decrypts
	CheckRegistryState      = "registry.state"      // the state file matches the registry
	CheckRegistryCheckpoint = "registry.checkpoint" // the checkpoint matches the registry
	CheckRegistryMetadata   = "registry.metadata"   // every retained version matches OpenBao's metadata
	CheckKeyIDDeterministic = "keyid.deterministic" // every key_id derives from its fields
	CheckStatusConsistency  = "status.consistency"  // Status returns the key used for encryption
	CheckAuthExpiry         = "auth.expiry"         // no credential expires soon; it never fails
)

// CheckIDs lists this release's checks in report order. Callers must not modify it.
var CheckIDs = []string{
	CheckTransitKey, CheckTransitUpsert, CheckTransitProfile, CheckTransitRoundTrip,
	CheckRegistryState, CheckRegistryCheckpoint, CheckRegistryMetadata,
	CheckKeyIDDeterministic, CheckStatusConsistency, CheckAuthExpiry,
}

// Basis identifies the observation on which a result is based. Observations has its timestamp.
type Basis string

// Values of Basis.
const (
	BasisMetadata Basis = "metadata"  // the last metadata probe
	BasisDeep     Basis = "deepProbe" // the last deep probe
	BasisState    Basis = "state"     // the last write or verification of the state files
	BasisMemory   Basis = "memory"    // computed when the report was generated
)

// Preflight contains the verify-rotation checks, evaluated from the provider's in-memory state.
type Preflight struct {
	// Confidence is always "limited", because the checks cover only one node.
	Confidence string `json:"confidence"`
	// Result is the most severe result of all checks.
	Result Result `json:"result"`
	// Checks lists the individual results. The set of checks depends on the provider's release.
	// None is skipped. Each has a basis, and has a reason, a message and a next step if and only if
	// it did not pass.
	//
	// +listType=atomic
	Checks []Check `json:"checks"`
	// CannotKnow lists the questions that these checks do not cover.
	//
	// +listType=atomic
	CannotKnow []string `json:"cannotKnow"`
}

// Limitations is the value of Preflight.CannotKnow. See verify-rotation in
// docs/design/config-and-cli.md. Callers must not modify it.
var Limitations = []string{
	"whether the other nodes use the same key: compare the active keyIdHash of every node",
	"whether an object in etcd is still encrypted with an older version: this requires evidence of a complete rewrite",
	"whether a backup still needs an older version: check your backup records",
	"whether every API server uses the active key: API servers poll Status about once a minute " +
		"and cache the last successful response for about three minutes",
	"whether OpenBao or this node's state files have changed since the observations in this report",
}
