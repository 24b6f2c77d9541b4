package registry

import (
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/problem"
)

// Metadata is the Transit key metadata from one OpenBao response. It is the input to the
// transitions in docs/design/registry.md.
type Metadata struct {
	// Latest is latest_version.
	Latest int
	// CreatedAtUnix maps each version to its creation time in Unix seconds. OpenBao does not list
	// versions below MinDecryption.
	CreatedAtUnix map[int]int64
	// ServerTimeUnix is the responding server's time in Unix seconds, or 0 if unknown.
	ServerTimeUnix int64
	// These fields are min_decryption_version, min_encryption_version and min_available_version.
	// The values 0 and 1 block no version.
	MinDecryption, MinEncryption, MinAvailable int
}

// Reason codes for validation failures. They also appear in the node report and in metrics; see
// docs/troubleshoot.md.
const (
	// IdentityDrift means that a retained version is missing or has a different creation time.
	IdentityDrift = "identity_drift"
	// VersionRollback means that latest_version is lower than a retained version.
	VersionRollback = "version_rollback"
	// VersionsBlocked means that a minimum version setting blocks decryption with a retained
	// version.
	VersionsBlocked = "versions_blocked"
	// MetadataUnverified means that the metadata is inconsistent or lacks a new version's creation
	// time.
	MetadataUnverified = "metadata_unverified"
	// StateUnavailable means that there is no usable registry.
	StateUnavailable = "state_unavailable"
	// RetiredTooFar means that state.retiredBefore removes a version that may still be used for
	// encryption.
	RetiredTooFar = "retired_too_far"
)

// Remedies shared by several errors. The first two apply to metadata that a working OpenBao server
// never returns.
const (
	remedyInvalidMetadata      = "the key metadata is invalid, so verify that openbao.address points to the correct server"
	remedyInconsistentMetadata = "the key metadata is inconsistent, so verify that openbao.address points to the correct server"
	remedyRestoreVersions      = "restore the key with all its versions"
	// A lagging standby is indistinguishable from a server restored from a backup.
	remedyCheckActiveNode = "read the key from the active OpenBao node, and only if the version is also missing there, " +
		remedyRestoreVersions
)

// newVersionError returns the error for a rejected transition, prefixed with the affected versions.
func newVersionError(code string, versions []int, summary, nextStep string) *problem.Error {
	return problem.New(code, FormatVersions(versions)+": "+summary, nextStep)
}

// FormatVersions formats versions for a message, for example "Transit versions 1, 2". It returns
// "Transit key" for an empty list.
func FormatVersions(versions []int) string {
	switch len(versions) {
	case 0:
		return "Transit key"
	case 1:
		return fmt.Sprint("Transit version ", versions[0])
	}
	return "Transit versions " + strings.Trim(strings.ReplaceAll(fmt.Sprint(versions), " ", ", "), "[]")
}

// Validate compares md with every retained snapshot and returns nil or a *problem.Error. If
// rules.RejectRollback is false, a latest_version below a retained version fails with IdentityDrift
// instead of VersionRollback. See "Validation" in docs/design/registry.md.
func (r *Registry) Validate(md Metadata, rules Rules) error {
	if err := md.checkConsistency(); err != nil {
		return err
	}
	var above, blocked, missing, changed []int
	for _, e := range r.entries {
		if !e.State.Retained() {
			continue
		}
		v := e.TransitVersion
		created, listed := md.CreatedAtUnix[v]
		switch {
		case rules.RejectRollback && v > md.Latest:
			above = append(above, v)
		case md.BlocksDecryption(v):
			// OpenBao does not list blocked versions, so this case must precede the next one.
			blocked = append(blocked, v)
		case !listed:
			missing = append(missing, v)
		case created != e.VersionCreatedAtUnix:
			changed = append(changed, v)
		}
	}
	switch {
	case len(above) > 0:
		return newVersionError(VersionRollback, above, fmt.Sprintf(
			"the latest version in OpenBao is %d: the responding server is lagging, or the key was "+
				"restored from an older backup or replaced", md.Latest), rules.restoreRemedy(remedyCheckActiveNode))
	case len(changed) > 0:
		return newVersionError(IdentityDrift, changed,
			"the creation time in OpenBao differs from the recorded one: the key was replaced",
			rules.restoreRemedy("restore the original key"))
	case len(missing) > 0:
		return newVersionError(IdentityDrift, missing,
			"OpenBao no longer lists a version that this node retains", rules.restoreRemedy(remedyRestoreVersions))
	case len(blocked) > 0:
		return newVersionError(VersionsBlocked, blocked, fmt.Sprintf(
			"min_decryption_version %d or min_available_version %d blocks decryption with a version that this node retains",
			md.MinDecryption, md.MinAvailable), rules.blockedVersionRemedy(md, blocked))
	}
	return nil
}

// restoreRemedy completes nextStep, which asks for a version to be restored. It adds a warning in
// memory mode, where a restart would hide the problem.
func (rules Rules) restoreRemedy(nextStep string) string {
	if rules.InMemory {
		nextStep += "; do not restart this provider until then, because it would adopt the current key and lose " +
			"its record of the version"
	}
	return nextStep + identity.LostVersionHint
}

// blockedVersionRemedy returns the remedy for VersionsBlocked. blocked is in ascending order. OpenBao
// rejects a min_decryption_version below min_available_version, and never lowers the latter.
func (rules Rules) blockedVersionRemedy(md Metadata, blocked []int) string {
	remedy := "a trim cannot be undone, so if data needs the version, restore an OpenBao snapshot that has both it " +
		"and the latest version" + identity.RestoreHint
	if i := slices.IndexFunc(blocked, func(v int) bool { return v >= md.MinAvailable }); i >= 0 {
		remedy = fmt.Sprint("lower min_decryption_version to ", blocked[i])
	}
	if rules.InMemory {
		remedy += "; alternatively, only if no data needs the version, restart this provider to adopt the " +
			"versions that OpenBao allows"
	}
	return remedy
}

// BlocksDecryption reports whether version is below min_decryption_version or
// min_available_version.
func (md Metadata) BlocksDecryption(version int) bool {
	return version < md.MinDecryption || version < md.MinAvailable
}

// checkConsistency rejects metadata that lists a version above Latest.
func (md Metadata) checkConsistency() error {
	highest := md.Latest
	for v := range md.CreatedAtUnix {
		highest = max(highest, v)
	}
	if highest == md.Latest {
		return nil
	}
	return newVersionError(MetadataUnverified, []int{highest}, fmt.Sprintf(
		"OpenBao lists this version but reports version %d as the latest", md.Latest), remedyInconsistentMetadata)
}

// EncryptionBlocked reports whether the active version is below min_encryption_version.
func (r *Registry) EncryptionBlocked(md Metadata) bool {
	return r.active.TransitVersion < md.MinEncryption
}
