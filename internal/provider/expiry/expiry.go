// Package expiry decides when to warn about a credential that will expire. Doctor, the provider's
// log, the node report and the alerts all use this rule. See docs/design/openbao.md.
//
// The package performs no I/O and never reads the clock.
package expiry

import (
	"time"

	"github.com/baokms/baokms/internal/provider/problem"
)

// Reason is the reason code of every warning.
const Reason = "credential_expires_soon"

// maxWarningPeriod keeps a credential that lasts for years from causing a warning for a year or more.
const maxWarningPeriod = 90 * 24 * time.Hour

// Credential is the validity period of a client certificate or JWT in a file.
type Credential struct {
	// Field is the configuration field that holds the file's path.
	Field string
	// NotBefore is the start of the lifetime. If it is zero, there is no warning before NotAfter.
	NotBefore time.Time
	NotAfter  time.Time
}

// WarningPeriod returns how long before NotAfter the warning starts: a third of the lifetime, and
// at most 90 days.
func (c Credential) WarningPeriod() time.Duration {
	if c.NotBefore.IsZero() {
		return 0
	}
	return max(0, min(c.NotAfter.Sub(c.NotBefore)/3, maxWarningPeriod))
}

// Warning returns nil if now is before the warning period. The text contains no path and no
// countdown, so that the report of an idle node stays the same.
func (c Credential) Warning(now time.Time) *problem.Error {
	if c.NotAfter.Sub(now) > c.WarningPeriod() {
		return nil
	}
	verb := "expires"
	if now.After(c.NotAfter) {
		verb = "expired"
	}
	return problem.New(Reason, "the credential in "+c.Field+" "+verb+" at "+c.NotAfter.UTC().Format(time.RFC3339)+
		"; without a valid one, this node loses access to OpenBao",
		"replace the file as described in docs/install/credentials.md, or repair the agent that renews it; no restart is needed")
}

// MostUrgentWarning returns the warning of the credential that expires first among those that have
// one, or nil.
func MostUrgentWarning(credentials []Credential, now time.Time) (warning *problem.Error) {
	var earliest time.Time
	for _, c := range credentials {
		if w := c.Warning(now); w != nil && (warning == nil || c.NotAfter.Before(earliest)) {
			warning, earliest = w, c.NotAfter
		}
	}
	return warning
}
