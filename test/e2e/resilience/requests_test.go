package resilience

import (
	"strings"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
)

// loginsTotal is the provider's counter of login attempts.
const loginsTotal = "openbao_kms_auth_login_total"

// requestCounts counts the provider's requests in OpenBao's audit log, which omits those rejected
// by a sealed server or a rate limit. A login through a standby is counted twice, because the
// standby attempts it before forwarding it.
type requestCounts struct{ logins, renewals, encrypts, decrypts, reads int }

// auditedRequests counts all requests in the audit log.
func (f *fixture) auditedRequests() requestCounts {
	f.t.Helper()
	all, err := f.openbao.AuditEntries(0)
	must.Succeed(f.t, err)
	var s requestCounts
	for _, a := range all {
		switch {
		case strings.HasSuffix(a.Path, "/login"):
			s.logins++
		case strings.HasSuffix(a.Path, "/renew-self"):
			s.renewals++
		case strings.Contains(a.Path, "/encrypt/"):
			s.encrypts++
		case strings.Contains(a.Path, "/decrypt/"):
			s.decrypts++
		case a.Operation == "read":
			s.reads++
		}
	}
	return s
}

func (s requestCounts) minus(o requestCounts) requestCounts {
	return requestCounts{s.logins - o.logins, s.renewals - o.renewals, s.encrypts - o.encrypts, s.decrypts - o.decrypts, s.reads - o.reads}
}

// requestsSince counts the requests audited since the start of p.
func (f *fixture) requestsSince(p *phase) requestCounts {
	f.t.Helper()
	return f.auditedRequests().minus(p.audited)
}

// assertAtMost adds a count to the report and fails the test if it exceeds limit.
func (f *fixture) assertAtMost(description string, got, limit int) {
	f.t.Helper()
	f.addNote("%s: %d (limit %d)", description, got, limit)
	if got > limit {
		f.t.Errorf("%s = %d, want at most %d", description, got, limit)
	}
}

// maxFailedLogins is the limit on login attempts during d while logins fail. The backoff delays are
// at least 0.5, 1 and 2 seconds, and then 2.5 seconds each.
func maxFailedLogins(d time.Duration) int {
	return 4 + int(max(0, 2*d-7*time.Second)/(5*time.Second))
}

// maxRecoveryLogins is the number of logins that a denied operation may trigger within d. The delay
// between them starts at 5 seconds and doubles up to 30, and jitter can halve it (see
// docs/design/openbao.md).
func maxRecoveryLogins(d time.Duration) int {
	n := 1
	for delay, at := 5*time.Second, 5*time.Second; at <= 2*d; n++ {
		delay = min(2*delay, 30*time.Second)
		at += delay
	}
	return n
}

// requestsSent returns the number of OpenBao requests since the provider started, including failed
// ones.
func (f *fixture) requestsSent() int {
	f.t.Helper()
	return f.metrics().requestsSent()
}

// metrics scrapes the provider's current metrics.
func (f *fixture) metrics() metrics {
	f.t.Helper()
	m, err := scrapeMetrics(f.t.Context(), f.provider)
	must.Succeed(f.t, err)
	return m
}

// assertCounter compares a provider counter with the count from the audit log, allowing for one
// request in flight.
func (f *fixture) assertCounter(metric string, want int) {
	f.t.Helper()
	if got := int(f.metrics().sum(metric)); got < want-1 || got > want+1 {
		f.t.Errorf("%s = %d, want %d (±1) as in the audit log", metric, got, want)
	}
}
