package transit

import (
	"slices"
	"strconv"
	"strings"

	"github.com/baokms/baokms/internal/provider/problem"
)

// KeyType is the only key type that the provider supports.
const KeyType = "aes256-gcm96"

// keyTypes lists the types that are safe to include in a report. Other values are never echoed.
var keyTypes = []string{
	"aes128-gcm96", KeyType, "chacha20-poly1305", "xchacha20-poly1305",
	"ed25519", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521",
	"rsa-2048", "rsa-3072", "rsa-4096", "hmac", "managed_key", "external-key",
	"ml-dsa", "slh-dsa", "hybrid", "aes128-cmac", "aes256-cmac",
}

func describeKeyType(keyType string) string {
	if slices.Contains(keyTypes, keyType) {
		return keyType
	}
	return "another type"
}

// ProfileViolation is a key setting that differs from the value that the provider requires.
type ProfileViolation struct {
	// Field is the field name in OpenBao's key metadata.
	Field string
	// Want and Got are the required and actual values.
	Want, Got string
	// Fix is the remedy. It is valid whether or not the key has already encrypted data.
	Fix string
	// Mutability indicates whether the setting can be corrected.
	Mutability Mutability
}

// Mutability describes how a key setting can change.
type Mutability int

const (
	// Reversible means that Fix corrects the setting.
	Reversible Mutability = iota
	// Irreversible means that the setting can be enabled at any time, but never disabled.
	Irreversible
	// Immutable means that the setting is fixed at creation. If the key was valid earlier, it has
	// been replaced.
	Immutable
)

// String formats the violation as "<Field> is <Got> and must be <Want>: <Fix>".
func (v ProfileViolation) String() string {
	return v.Field + " is " + v.Got + " and must be " + v.Want + ": " + v.Fix
}

// Remedies. Most violations require a new key, because the setting cannot be changed or the key
// material may already have been exported.
const (
	fixNewKey = "if no node of this cluster has served requests, create a new key with a new transit.keyIdScope.keyLineageId; " +
		"otherwise do not change the key, keyLineageId or state.path while encrypted data exists"
	fixExportable = fixNewKey + ", but set migration.allowExportableKey and migrate to a new key (docs/migrate-key.md)"
)

// BlockingViolations returns the violations that stop Encrypt. allowExportable is
// migration.allowExportableKey, which waives exportable.
func (k Key) BlockingViolations(allowExportable bool) []ProfileViolation {
	return slices.DeleteFunc(k.CheckProfile(), func(v ProfileViolation) bool {
		return allowExportable && v.Mutability == Irreversible
	})
}

// CheckProfile returns all violations of the key profile in docs/design/openbao.md. It ignores
// the settings of ProfileWarning, AutoRotatePeriod, which doctor reports, and the mount setting
// disable_upsert (see ReadUpsertDisabled).
func (k Key) CheckProfile() []ProfileViolation {
	var violations []ProfileViolation
	if k.Type != KeyType {
		violations = append(violations, ProfileViolation{"type", KeyType, describeKeyType(k.Type), fixNewKey, Immutable})
	}
	for _, f := range []struct {
		name       string
		got, want  bool
		fix        string
		mutability Mutability
	}{
		{"derived", k.Derived, false, fixNewKey, Immutable},
		{"convergent_encryption", k.ConvergentEncryption, false, fixNewKey, Immutable},
		{"exportable", k.Exportable, false, fixExportable, Irreversible},
		{"soft_deleted", k.SoftDeleted, false, "restore the key in OpenBao", Reversible},
		{"supports_encryption", k.SupportsEncryption, true, fixNewKey, Immutable},
		{"supports_decryption", k.SupportsDecryption, true, fixNewKey, Immutable},
	} {
		if f.got != f.want {
			violations = append(violations, ProfileViolation{f.name, strconv.FormatBool(f.want), strconv.FormatBool(f.got), f.fix, f.mutability})
		}
	}
	return violations
}

// ProfileWarning describes the settings that remove a safeguard but do not affect the key's data, so
// that refusing to encrypt would protect nothing. It returns nil if none is set.
func (k Key) ProfileWarning() *problem.Error {
	var findings, steps []string
	if k.DeletionAllowed {
		findings = append(findings, "deletion_allowed is true, so a single request can delete the Transit key")
		steps = append(steps, "set deletion_allowed to false in the key's config")
	}
	// OpenBao refuses the backup unless the key is also exportable, which is a violation of its own.
	if k.AllowPlaintextBackup && !k.Exportable {
		findings = append(findings, "allow_plaintext_backup is true, which permits a plaintext backup if the Transit key becomes exportable")
		steps = append(steps, "never set exportable; allow_plaintext_backup cannot be unset, so only a new key "+
			"ends this warning (docs/migrate-key.md)")
	}
	if len(findings) == 0 {
		return nil
	}
	return problem.New("key_safeguard_disabled", strings.Join(findings, "; "), strings.Join(steps, "; "))
}
