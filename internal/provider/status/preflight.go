package status

import (
	"slices"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/expiry"
	"github.com/baokms/baokms/internal/provider/problem"
)

// KeyMismatchProblem returns the warning that is logged and reported when Facts.KeyMismatch is set.
func KeyMismatchProblem() *problem.Error {
	return problem.New("key_mismatch_suspected", "the provider refused a Decrypt request that had its annotations, because the key_id "+
		"matches no version of the Transit key: this node or a peer may use the wrong key, or OpenBao was restored from an older backup",
		"compare transit.keyName, transit.mountPath and the identity fields across nodes "+
			"('bao-kms-provider config' must print the same fingerprint on each); if they match, check "+
			"whether OpenBao has lost a key version")
}

// ExportableKeyProblem returns the warning of serve and doctor for migration.allowExportableKey.
func ExportableKeyProblem() *problem.Error {
	return problem.New("exportable_key_allowed",
		"migration.allowExportableKey is set, so the provider encrypts even if the key can be copied out of OpenBao",
		"complete the migration to a new key (docs/migrate-key.md), and do not set this field for the new provider")
}

// PinOutdatedProblem returns the warning of serve and doctor for a key that the canary has proved,
// but whose mount contradicts the pin.
func PinOutdatedProblem(contradiction error) *problem.Error {
	return problem.New("pin_outdated",
		contradiction.Error()+": this node has verified the key and keeps encrypting, but a node without state would refuse",
		"if the key was restored into a new mount on purpose, pin it again on every node (docs/troubleshoot.md)")
}

// preflight evaluates the verify-rotation checks for one view (docs/design/observability.md). A
// check is unknown if the last probe did not reach it or if its last success is stale. A failure
// does not expire; only a later success clears it.
type preflight struct {
	facts  Facts
	health Health
	now    time.Time
}

// evaluate runs all checks in the order of report.CheckIDs, which groups the fourth metadata check
// with the registry checks.
func (p preflight) evaluate(credentials []expiry.Credential) report.Preflight {
	metadata, files := p.metadataChecks(), p.stateFileChecks()
	checks := slices.Concat(metadata[:3], []report.Check{p.roundTripCheck()}, files,
		metadata[3:], []report.Check{p.keyIDCheck(), p.consistencyCheck(), p.expiryCheck(credentials)})
	return report.Preflight{
		Confidence: report.ConfidenceLimited,
		Result:     report.WorstResult(checks),
		Checks:     checks,
		CannotKnow: report.Limitations,
	}
}

// withResult returns c with a non-passing result and the problem that explains it.
func withResult(c report.Check, result report.Result, p *problem.Error) report.Check {
	c.Result, c.Reason, c.Message, c.NextStep = result, p.Code, truncateMessage(p.Message()), truncateMessage(p.NextStep)
	return c
}

// isStale reports whether at is zero or older than limit.
func (p preflight) isStale(at time.Time, limit time.Duration) bool {
	return at.IsZero() || p.now.Sub(at) > limit
}

// markStale marks a check as unknown because its last success is too old.
func markStale(c report.Check) report.Check {
	return withResult(c, report.Unknown, Problem(StatusStale, ""))
}

// probeSteps lists the checks of a metadata probe in order. The probe stops at the first failure.
var probeSteps = []string{report.CheckTransitKey, report.CheckTransitUpsert, report.CheckTransitProfile, report.CheckRegistryMetadata}

// failedStep returns the index in probeSteps at which a probe with this reason stopped. conclusive
// is false if the probe ended without a result for that step.
func failedStep(reason Reason) (step int, conclusive bool) {
	switch reason {
	case UpsertCheckFailed, UpsertAllowed:
		return 1, true
	case ProfileInvalid:
		return 2, true
	case ProbeFailed:
		return 0, false
	}
	if hasUsableMetadata(reason) {
		return 3, true
	}
	return 0, true
}

// hasUsableMetadata reports whether a probe with this reason ("" for success) read the metadata,
// passed the profile checks and reached registry validation.
func hasUsableMetadata(reason Reason) bool {
	switch reason {
	case "", IdentityDrift, VersionRollback, VersionsBlocked, RetiredTooFar, MetadataUnverified,
		EncryptionBlocked, StateUnavailable, StateSaveFailed, StateConflict:
		return true
	}
	return false
}

// metadataChecks returns the checks based on the last metadata probe. Steps before the failed one
// passed, and later steps are unknown.
func (p preflight) metadataChecks() []report.Check {
	m := p.facts.Metadata
	reason, step, conclusive := m.Reason, len(probeSteps), true
	switch {
	case m.ProbedAt.IsZero():
		reason, step, conclusive = MetadataUnverified, 0, false
	case reason != "":
		step, conclusive = failedStep(reason)
	}
	cause := Problem(reason, m.Class)
	if m.Contradiction != nil {
		cause = PinMismatchProblem(m.Contradiction)
	}
	warnings := map[string]*problem.Error{
		report.CheckTransitKey:     p.facts.Warnings.Mount,
		report.CheckTransitProfile: p.facts.Warnings.Profile,
	}
	checks := make([]report.Check, len(probeSteps))
	for i, id := range probeSteps {
		c := report.Check{ID: id, Result: report.Pass, Basis: report.BasisMetadata}
		switch {
		case i < step && p.isStale(m.ProbedAt, p.facts.MaxStaleness):
			c = markStale(c)
		case i < step && warnings[id] != nil:
			c = withResult(c, report.Warn, warnings[id])
		case i == step && conclusive && id == report.CheckRegistryMetadata:
			c = withResult(c, report.Fail, p.registryProblem(reason, cause))
		case i == step && conclusive:
			c = withResult(c, report.Fail, cause)
		case i == step:
			c = withResult(c, report.Unknown, cause)
		case i > step:
			c = withResult(c, report.Unknown,
				problem.New(cause.Code, "not checked because an earlier step did not pass: "+cause.Summary, cause.NextStep))
		}
		checks[i] = c
	}
	return checks
}

// registryProblem repeats the validation to obtain an error that names the affected versions. It
// returns fallback if that does not reproduce reason.
func (p preflight) registryProblem(reason Reason, fallback *problem.Error) *problem.Error {
	f := p.facts
	if f.Registry == nil || f.Metadata.SeenAt.IsZero() {
		return fallback
	}
	err := f.Registry.Validate(f.Metadata.Seen, f.Rules)
	if problem.HasCode(err, string(reason)) {
		return problem.FromError(err)
	}
	if f.KeyMismatch && (reason == VersionRollback || reason == IdentityDrift) {
		mismatch := KeyMismatchProblem()
		return problem.New(string(reason), mismatch.Summary, mismatch.NextStep)
	}
	return fallback
}

// roundTripCheck returns the result of the last deep probe for the active version.
func (p preflight) roundTripCheck() report.Check {
	c := report.Check{ID: report.CheckTransitRoundTrip, Result: report.Pass, Basis: report.BasisDeep}
	r, d := p.facts.Registry, p.facts.Deep
	switch {
	case r == nil || d.KeyID != r.Active().KeyID:
		return withResult(c, report.Unknown, Problem(DeepProbePending, ""))
	case d.Reason != "":
		return withResult(c, report.Fail, Problem(d.Reason, d.Class))
	case p.isStale(d.ProbedAt, p.facts.DeepInterval+p.facts.MaxStaleness):
		return markStale(c)
	}
	return c
}

// stateFileChecks returns the state file and checkpoint checks. They have the same result, because
// both files are always saved and verified together.
func (p preflight) stateFileChecks() []report.Check {
	s := p.facts.Persistence
	var checks []report.Check
	for _, id := range []string{report.CheckRegistryState, report.CheckRegistryCheckpoint} {
		c := report.Check{ID: id, Result: report.Pass, Basis: report.BasisState}
		switch {
		case p.facts.Rules.InMemory: // Memory mode has no files to check.
			c.Basis = report.BasisMemory
		case s.Reason != "":
			c = withResult(c, report.Fail, Problem(s.Reason, ""))
		case p.facts.Registry == nil:
			c = withResult(c, report.Unknown, Problem(Starting, ""))
		case p.isStale(s.ConfirmedAt, p.facts.MaxStaleness):
			c = markStale(c)
		case s.Degraded:
			c = withResult(c, report.Warn, Problem(StateSaveFailed, ""))
		}
		checks = append(checks, c)
	}
	return checks
}

// keyIDCheck never fails, because a registry with incorrect key_ids or a different fingerprint
// cannot be created or loaded.
func (p preflight) keyIDCheck() report.Check {
	c := report.Check{ID: report.CheckKeyIDDeterministic, Result: report.Pass, Basis: report.BasisMemory}
	switch {
	case p.facts.Registry == nil:
		return withResult(c, report.Unknown, Problem(Starting, ""))
	case p.facts.KeyMismatch:
		return withResult(c, report.Warn, KeyMismatchProblem())
	}
	return c
}

// consistencyCheck passes if Status is healthy, because a healthy Status always returns the active
// key_id.
func (p preflight) consistencyCheck() report.Check {
	c := report.Check{ID: report.CheckStatusConsistency, Result: report.Pass, Basis: report.BasisMemory}
	if p.health.Healthy {
		return c
	}
	first := p.health.Reasons[0]
	if first == Starting {
		return withResult(c, report.Unknown, Problem(Starting, ""))
	}
	return withResult(c, report.Fail, Problem(first, p.classOf(first)))
}

// expiryCheck never fails, because an expiring credential does not make a rotation unsafe.
func (p preflight) expiryCheck(credentials []expiry.Credential) report.Check {
	c := report.Check{ID: report.CheckAuthExpiry, Result: report.Pass, Basis: report.BasisMemory}
	if warning := expiry.MostUrgentWarning(credentials, p.now); warning != nil {
		return withResult(c, report.Warn, warning)
	}
	return c
}
