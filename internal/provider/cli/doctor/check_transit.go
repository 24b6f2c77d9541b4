package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/transit"
)

// reasonEndpointUnverified means that a server could not prove that it has the Transit key.
const reasonEndpointUnverified = "endpoint_unverified"

// checkKey reads the key metadata. It is skipped if auth.policy already reported that the read is
// denied, because the request would only trigger another login.
func checkKey(ctx context.Context, e *checkEnv) report.Check {
	if e.isDenied(policy.ReadMetadata) {
		return newSkipBlockedBy(authPolicy)
	}
	k, err := e.readKey(ctx)
	if err != nil {
		return e.diagnoseKeyReadError(err)
	}
	e.setKey(k)
	return newPass(fmt.Sprintf("the latest version is %d", k.Latest))
}

// setKey records the key metadata for later checks.
func (e *checkEnv) setKey(k transit.Key) {
	e.key, e.metadata = &k, k.Metadata()
}

// diagnoseKeyReadError converts a metadata read error into a failed check. If the key is missing
// and may have encrypted data, the remedy never suggests creating a key.
func (e *checkEnv) diagnoseKeyReadError(err error) report.Check {
	f := failFromFault(err)
	switch {
	case fault.CauseOf(err) == fault.KeyUnverified:
		return failVerification(err)
	case fault.CauseOf(err) == fault.KeyUnsupported:
		f.Reason = string(status.ProfileInvalid)
	case fault.CauseOf(err) != fault.KeyMissing:
	case errors.Is(err, openbao.ErrNoMount):
		f.NextStep += e.missingMountAdvice()
	case e.isKeyInUse():
		f.NextStep = "correct transit.keyName, or restore the key from an OpenBao backup; never re-create the key" + identity.RestoreHint
	}
	return f
}

// failVerification returns the failed check for an error with the cause fault.KeyUnverified.
func failVerification(err error) report.Check {
	if contradiction, ok := errors.AsType[*identity.Contradiction](err); ok {
		return failFromProblem(string(status.PinMismatch), status.PinMismatchProblem(contradiction))
	}
	f := failFromFault(err)
	f.Reason = reasonEndpointUnverified
	return f
}

// isKeyInUse reports whether the node's state or the pin shows that the key has existed, so that
// data may depend on it.
func (e *checkEnv) isKeyInUse() bool {
	return e.detectState() != stateAbsent || !e.config.Pin().IsZero()
}

// missingMountAdvice returns the text to append to the remedy when the mount does not exist.
func (e *checkEnv) missingMountAdvice() string {
	if !e.isKeyInUse() {
		return ", or enable the Transit engine at that path"
	}
	return "; if the mount was deleted, restore OpenBao from a backup and never re-create the key" + identity.RestoreHint
}

// chooseRemedy returns the remedy for a profile violation, which depends on whether the key may
// already have encrypted data.
func (e *checkEnv) chooseRemedy(v transit.ProfileViolation) string {
	if v.Mutability == transit.Reversible || e.detectState() == stateAbsent {
		return v.Fix
	}
	const caution = "do not change keyLineageId or state.path while encrypted data exists"
	if v.Mutability == transit.Immutable {
		return "this node previously used a different key: restore the original key in OpenBao, or correct " +
			"transit.mountPath and transit.keyName; " + caution + identity.RestoreHint
	}
	return "no encrypted data is lost: keep the key, set migration.allowExportableKey and migrate to a new key (docs/migrate-key.md); " + caution
}

// checkProfile validates the key's settings. It also warns about disabled safeguards and about
// migration.allowExportableKey.
func checkProfile(_ context.Context, e *checkEnv) report.Check {
	var findings, steps []string
	byFix := map[string][]string{}
	for _, v := range e.key.BlockingViolations(e.config.Migration.AllowExportableKey) {
		findings = append(findings, fmt.Sprintf("%s is %s and must be %s", v.Field, v.Got, v.Want))
		fix := e.chooseRemedy(v)
		if !slices.Contains(steps, fix) {
			steps = append(steps, fix)
		}
		byFix[fix] = append(byFix[fix], v.Field)
	}
	warning := e.key.ProfileWarning()
	if warning == nil && e.config.Migration.AllowExportableKey {
		warning = status.ExportableKeyProblem()
	}
	if len(steps) == 0 && warning != nil {
		return newWarning(warning.Code, warning.Summary, warning.NextStep)
	}
	switch len(steps) {
	case 0:
		if period := e.key.AutoRotatePeriod; period != 0 {
			return report.Check{Message: fmt.Sprintf("OpenBao rotates the key every %s; each new version needs an OpenBao backup "+
				"before rotation.activationDelay ends", config.Duration(period))}
		}
		return report.Check{}
	case 1:
		return newFailure(string(status.ProfileInvalid), strings.Join(findings, "; "), steps[0])
	}
	for i, fix := range steps {
		steps[i] = "for " + joinWithAnd(byFix[fix]) + ": " + fix
	}
	return newFailure(string(status.ProfileInvalid), strings.Join(findings, "; "), strings.Join(steps, "; "))
}

// checkUpsert checks that encrypt requests cannot create keys on the mount.
func checkUpsert(ctx context.Context, e *checkEnv) report.Check {
	if e.isDenied(policy.ReadUpsert) {
		return newSkipBlockedBy(authPolicy)
	}
	disabled, err := e.backend.Transit.ReadUpsertDisabled(ctx)
	switch {
	case fault.CauseOf(err) == fault.KeyMissing:
		// The error class would blame the key, but this request concerns the mount.
		f := asFault(err)
		next := cmp.Or(f.NextStep, "check transit.mountPath")
		if errors.Is(err, openbao.ErrNoMount) {
			next += e.missingMountAdvice()
		}
		return newFailure(string(status.UpsertCheckFailed), "the mount's disable_upsert cannot be read: "+f.Detail, next)
	case err != nil:
		return failFromFault(err)
	}
	e.upsertDisabled = &disabled
	if !disabled {
		return newFailure(string(status.UpsertAllowed),
			"the Transit mount allows encrypt requests to create keys, so an incorrect key name would create a new key",
			"set disable_upsert to true in the mount's key configuration (config/keys of the mount)")
	}
	return report.Check{}
}

// roundTripFields are the profile fields whose violation makes a round trip impossible.
var roundTripFields = []string{"type", "derived", "convergent_encryption", "soft_deleted", "supports_encryption", "supports_decryption"}

// checkRoundTrip encrypts and decrypts with the active version. On a node without state, it uses
// the version that the first start would activate.
func checkRoundTrip(ctx context.Context, e *checkEnv) report.Check {
	active := e.registry.Active()
	v := active.TransitVersion
	switch {
	case e.isDenied(policy.Encrypt) || e.isDenied(policy.Decrypt):
		return newSkipBlockedBy(authPolicy)
	case slices.ContainsFunc(e.key.CheckProfile(),
		func(p transit.ProfileViolation) bool { return slices.Contains(roundTripFields, p.Field) }):
		return newSkipBlockedBy(transitProfile)
	case v > e.metadata.Latest || e.metadata.BlocksDecryption(v):
		return newSkipBlockedBy(registryMetadata)
	case e.registry.EncryptionBlocked(e.metadata):
		return newFailure(string(status.EncryptionBlocked),
			fmt.Sprintf("min_encryption_version %d forbids encryption with version %d, which is active on this node",
				e.metadata.MinEncryption, v),
			fmt.Sprintf("lower min_encryption_version in OpenBao to %d, or wait until this node has promoted version %d",
				v, e.metadata.MinEncryption))
	}
	e.useSavedCanary(ctx)
	err := e.backend.Transit.RoundTrip(ctx, active.Binding)
	if err == nil {
		return e.compareEndpoints(ctx, fmt.Sprintf("encrypted and decrypted with version %d", v))
	}
	f := failFromFault(err)
	switch fault.CauseOf(err) {
	case fault.ResponseOverLimit, fault.ResponseInvalid, fault.CiphertextRejected:
		f.Reason = string(status.DeepProbeInvalid)
	case fault.KeyUnverified:
		return failVerification(err)
	case fault.RequestRejected, fault.VersionBlocked:
		f.Reason = string(status.DeepProbeFailed)
	}
	return f
}

// compareEndpoints asks every address to decrypt the canary, and passes with message if none
// refuses. openbao.reachable reports the addresses that are unavailable.
func (e *checkEnv) compareEndpoints(ctx context.Context, message string) report.Check {
	var findings []string
	for server, err := range e.backend.Transit.VerifyAll(ctx) {
		switch fault.CauseOf(err) {
		case fault.KeyUnverified, fault.KeyMissing, fault.Unauthenticated:
			description, _ := describeFault(err)
			findings = append(findings, server.String()+": "+description)
		}
	}
	if len(findings) > 0 {
		slices.Sort(findings)
		return newFailure(reasonEndpointUnverified, "some endpoints failed key verification: "+strings.Join(findings, "; "),
			"remove servers that are not members of the cluster from openbao.address, or restore the original key"+identity.RestoreHint)
	}
	return newPass(message)
}
