package expiry

import (
	"strings"
	"testing"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

var now = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func newCredential(field string, lifetime, remaining time.Duration) Credential {
	return Credential{Field: field, NotBefore: now.Add(remaining - lifetime), NotAfter: now.Add(remaining)}
}

func TestWarningStartsAtOneThirdOrNinetyDays(t *testing.T) {
	for lifetime, period := range map[time.Duration]time.Duration{
		6 * time.Minute: 2 * time.Minute, day: 8 * time.Hour, 90 * day: 30 * day, 270 * day: 90 * day, 5 * year: 90 * day,
	} {
		for remaining, want := range map[time.Duration]bool{period + time.Second: false, period: true, 0: true, -time.Second: true} {
			if got := newCredential("a", lifetime, remaining).Warning(now); (got != nil) != want {
				t.Errorf("%v of %v remaining: got the warning %v, want one: %v", remaining, lifetime, got, want)
			}
		}
	}
}

// RFC 5280 marks a certificate without an expiry with the year 9999, which overflows a Duration.
func TestCredentialWithoutExpiryHasNoWarning(t *testing.T) {
	c := Credential{NotBefore: now, NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)}
	if got := c.Warning(now); got != nil {
		t.Errorf("got the warning %v, want none", got)
	}
}

func TestUnknownLifetimeWarnsOnlyAtExpiry(t *testing.T) {
	c := Credential{NotAfter: now.Add(time.Second)}
	if before, after := c.Warning(now), c.Warning(now.Add(time.Minute)); before != nil || after == nil {
		t.Errorf("got the warning %v before and %v after the expiry, want only the second", before, after)
	}
}

// A healthy short-lived credential expires first, but must not hide the others.
func TestMostUrgentWarning(t *testing.T) {
	healthy := newCredential("healthy", time.Hour, 50*time.Minute)
	if got := MostUrgentWarning([]Credential{healthy}, now); got != nil {
		t.Errorf("got the warning %v, want none", got)
	}
	got := MostUrgentWarning([]Credential{healthy, newCredential("later", year, 20*day), newCredential("sooner", 5*year, 14*day)}, now)
	if got == nil || got.Code != Reason || !strings.Contains(got.Summary, "sooner") || !strings.Contains(got.Summary, "2026-03-15T12:00:00Z") {
		t.Errorf("got the warning %v, want the field and the expiry of the sooner credential", got)
	}
}
