package status

import (
	"cmp"
	"maps"
	"slices"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/problem"
)

// Reason is a stable code that explains why the provider is unhealthy. Only the constants below are
// ever published. See docs/troubleshoot.md.
type Reason string

// The reason codes.
const (
	Starting           Reason = "starting"
	StateUnavailable   Reason = "state_unavailable"
	StatusStale        Reason = "status_stale"
	MetadataUnverified Reason = "metadata_unverified"
	MetadataReadFailed Reason = "metadata_read_failed"
	UpsertCheckFailed  Reason = "upsert_check_failed"
	UpsertAllowed      Reason = "upsert_allowed"
	ProfileInvalid     Reason = "profile_invalid"
	PinMismatch        Reason = "pin_mismatch"
	IdentityDrift      Reason = "identity_drift"
	VersionRollback    Reason = "version_rollback"
	VersionsBlocked    Reason = "versions_blocked"
	RetiredTooFar      Reason = "retired_too_far"
	EncryptionBlocked  Reason = "encryption_blocked"
	StateSaveFailed    Reason = "state_save_failed"
	StateConflict      Reason = "state_conflict"
	DeepProbePending   Reason = "deep_probe_pending"
	DeepProbeFailed    Reason = "deep_probe_failed"
	DeepProbeInvalid   Reason = "deep_probe_invalid"
	CircuitBreakerOpen Reason = "circuit_breaker_open"
	AuthFailed         Reason = "auth_failed"
	TPMFailed          Reason = "tpm_failed"
	ProbeFailed        Reason = "probe_failed"
)

// Remedies shared by several reasons.
const (
	seeProbeLog       = "see status.probe in the provider log for the cause and remedy"
	waitForProbe      = "wait for the next probe; if the problem persists, " + seeProbeLog
	checkAddress      = "verify that openbao.address points to the correct server; " + seeProbeLog
	comparePolicy     = "compare the policy of the provider's token with the output of 'bao-kms-provider policy openbao'"
	checkNetwork      = "check connectivity, DNS resolution and the TLS certificate for openbao.address from this node"
	restoreStateFiles = "restore the state file and the checkpoint of this node's newest generation, and restart the provider " +
		"if that does not help; " + seeProbeLog
	repairStateStorage  = "repair the storage of the state directory; the provider retries the save at each probe"
	restoreKeyInOpenBao = "restore the original Transit key with all its versions" + identity.LostVersionHint

	// ReportDefect is the remedy for internal errors.
	ReportDefect = "restart the provider and report a bug"
)

// reasonMessages contains the description and default remedy of each reason.
var reasonMessages = map[Reason]struct{ summary, nextStep string }{
	Starting: {
		summary:  "the provider is starting",
		nextStep: "wait until it is ready; if it does not become ready, " + seeProbeLog,
	},
	StateUnavailable: {
		summary:  "there is no usable key registry on this node's disk",
		nextStep: "see the provider log for the affected file and how to restore it",
	},
	StatusStale: {
		summary:  "the last successful check is older than status.statusMaxStaleness allows",
		nextStep: seeProbeLog,
	},
	MetadataUnverified: {
		summary:  "the key's metadata has not been validated",
		nextStep: waitForProbe,
	},
	MetadataReadFailed: {
		summary:  "the key's metadata could not be read",
		nextStep: seeProbeLog,
	},
	UpsertCheckFailed: {
		summary:  "the mount's upsert setting could not be read",
		nextStep: seeProbeLog,
	},
	UpsertAllowed: {
		summary:  "the Transit mount allows encrypt requests to create keys",
		nextStep: "set disable_upsert to true in the mount's key configuration",
	},
	ProfileInvalid: {
		summary:  "the Transit key does not have the required profile",
		nextStep: "see status.probe in the provider log for the settings to correct",
	},
	PinMismatch: {
		summary: "the Transit key in OpenBao is not the key that the configuration pins",
		nextStep: "restore OpenBao from a snapshot that contains the original key, or correct openbao.address; " +
			"pin the key again only if the change was intended (docs/troubleshoot.md)" + identity.RestoreHint,
	},
	IdentityDrift: {
		summary:  "a version that this node retains is missing from OpenBao or has a different creation time",
		nextStep: restoreKeyInOpenBao,
	},
	VersionRollback: {
		summary:  "the latest version in OpenBao is lower than a version that this node retains",
		nextStep: "read the key from the active OpenBao node, and only if the version is also missing there, " + restoreKeyInOpenBao,
	},
	VersionsBlocked: {
		summary: "a minimum version setting in OpenBao blocks decryption with a version that this node retains",
		nextStep: "lower min_decryption_version; if the version was trimmed or retired on the other nodes, see " +
			"registry.metadata in the output of 'bao-kms-provider doctor'",
	},
	RetiredTooFar: {
		summary:  "state.retiredBefore retires a version that may still be used for encryption",
		nextStep: "see status.probe in the provider log for the highest allowed value",
	},
	EncryptionBlocked: {
		summary:  "min_encryption_version blocks the active version",
		nextStep: "lower it in OpenBao, or wait until the pending version is promoted",
	},
	StateSaveFailed: {
		summary:  "the key registry could not be saved",
		nextStep: repairStateStorage,
	},
	StateConflict: {
		summary:  "the state files have changed since this process last saved them",
		nextStep: restoreStateFiles,
	},
	DeepProbePending: {
		summary:  "the active version has not been verified by an encrypt and decrypt round trip",
		nextStep: waitForProbe,
	},
	DeepProbeFailed: {
		summary:  "the round trip with the active version failed",
		nextStep: seeProbeLog,
	},
	DeepProbeInvalid: {
		summary:  "the round trip with the active version returned an invalid result",
		nextStep: checkAddress,
	},
	CircuitBreakerOpen: {
		summary:  "the circuit breaker is open after repeated OpenBao failures",
		nextStep: checkNetwork,
	},
	AuthFailed: {
		summary:  "the provider could not log in to OpenBao, or its token was rejected",
		nextStep: "check the credentials and the auth role; see auth.login in the provider log",
	},
	TPMFailed: {
		summary:  "the TPM that holds the client key cannot be used",
		nextStep: "check the TPM and the provider's access to tpm.device; " + seeProbeLog,
	},
	ProbeFailed: {
		summary:  "a probe failed with an internal error",
		nextStep: ReportDefect,
	},
}

// classNextStep contains remedies by error class, which take precedence over a reason's default.
var classNextStep = map[fault.Class]string{
	fault.ClassOpenBaoSealed:      "unseal OpenBao",
	fault.ClassOpenBaoRateLimited: "raise OpenBao's rate limit for this node, or identify the client that exhausts it",
	fault.ClassOpenBaoTLS:         "check openbao.caCertFile, openbao.tlsServerName and the certificate that OpenBao presents",
	fault.ClassOpenBaoDNS:         "check the name in openbao.address and this node's resolver",
	fault.ClassOpenBaoConnection:  checkNetwork,
	fault.ClassTimeout:            checkNetwork,
	fault.ClassKeyMissing:         "check transit.keyName and transit.mountPath, and whether the key was deleted",
	fault.ClassPolicyDenied:       comparePolicy,
}

// Problem returns the description and remedy for reason, with reason as its code. class may be
// empty; otherwise it can select a more specific remedy.
func Problem(reason Reason, class fault.Class) *problem.Error {
	m, known := reasonMessages[reason]
	if !known {
		return problem.New(string(reason), "the provider reported an unknown reason code", seeProbeLog)
	}
	return problem.New(string(reason), m.summary, cmp.Or(classNextStep[class], m.nextStep))
}

// PinMismatchProblem returns the problem for PinMismatch, which wraps c and names the values that
// differ.
func PinMismatchProblem(c *identity.Contradiction) *problem.Error {
	p := Problem(PinMismatch, "")
	p.Err = c
	return p
}

// StateRequired returns the error for a node that has no state while bootstrap.requireState is set.
func StateRequired() *problem.Error {
	return problem.New(string(StateUnavailable), "this node has no key registry, and bootstrap.requireState is set",
		"restore its state file and checkpoint from a backup, or copy both from a peer; "+
			"for a new node, set bootstrap.requireState to false for its first start")
}

// Reasons returns all reason codes in unspecified order.
func Reasons() []Reason { return slices.Collect(maps.Keys(reasonMessages)) }

// IsKnownReason reports whether reason is a defined reason code.
func IsKnownReason(reason Reason) bool {
	_, known := reasonMessages[reason]
	return known
}
