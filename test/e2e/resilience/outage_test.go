package resilience

import (
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/testenv"
)

// outageFailures returns the failures allowed while OpenBao is unreachable or unavailable.
func outageFailures(extra ...codes.Code) []allowedFailure {
	return []allowedFailure{
		allow(encrypt, append(extra, codes.Unavailable, codes.FailedPrecondition)...),
		allow(decrypt, append(extra, codes.Unavailable)...),
	}
}

// maxOutageRequests is the request limit for an outage of duration d. It allows for the requests in
// flight when the outage starts, the five failures that open the circuit breaker, the callers
// admitted before it opens, and one trial request per second.
func maxOutageRequests(d time.Duration) int { return 2*callerCount + 5 + int(d/time.Second) + 1 }

// TestStoppedAndRestarted stops OpenBao, restarts it sealed, and then unseals it.
func TestStoppedAndRestarted(t *testing.T) {
	t.Parallel()
	f := newFixture(t, options{})
	stopped := f.startPhase("stopped", outageFailures()...)
	must.Succeed(f.t, f.openbao.Stop())
	// Start counting now, because the server may have responded while shutting down.
	outageStart, sent := time.Now(), f.requestsSent()
	f.waitForCode(stopped.start, decrypt, codes.Unavailable)
	f.runLoadFor(6 * time.Second)
	if state := f.metrics().breakerState(); state < 1 {
		t.Errorf("circuit breaker state = %v during the outage, want open or half-open", state)
	}
	f.assertAtMost("requests sent during the outage", f.requestsSent()-sent, maxOutageRequests(time.Since(outageStart)))
	f.startPhase("restarted, sealed", outageFailures()...)
	must.Succeed(f.t, f.openbao.StartSealed(t.Context()))
	f.runLoadFor(2 * time.Second)
	f.startPhase("unsealed", outageFailures()...)
	must.Succeed(f.t, f.openbao.Unseal(t.Context()))
	f.waitForRecovery(time.Now())
	f.assertAtMost("logins while the token is still valid", f.requestsSince(stopped).logins, 0)
	f.stopAndVerify()
}

// TestOutageLongerThanTokenTTL lets the token expire during an outage. Logins bypass the circuit
// breaker and have their own backoff, which keeps many providers from logging in at once.
func TestOutageLongerThanTokenTTL(t *testing.T) {
	t.Parallel()
	f := newFixture(t, options{role: map[string]any{"token_ttl": "4s"}})
	stopped := f.startPhase("stopped", outageFailures()...)
	must.Succeed(f.t, f.openbao.Stop())
	f.runLoadFor(8 * time.Second)
	var failedLogins int
	poll.Until(t, "two failed logins", func() bool {
		m := f.metrics()
		failedLogins = int(m.sum(loginsTotal) - m.sum(loginsTotal, `status="ok"`))
		return failedLogins >= 2
	})
	f.assertAtMost("login attempts during the outage", failedLogins, maxFailedLogins(time.Since(stopped.start)))
	restarted := f.startPhase("restarted", outageFailures()...)
	must.Succeed(f.t, f.openbao.Restart(t.Context()))
	f.waitForRecovery(time.Now())
	// After the first login, the provider logs in whenever half of the token's TTL has passed.
	f.assertAtMost("logins after the restart", f.requestsSince(restarted).logins, 1+int(time.Since(restarted.start)/(2*time.Second)))
	f.stopAndVerify()
}

// TestFrozenServer suspends OpenBao so that it accepts connections but never responds. The callers'
// deadlines do not exceed openbao.timeout.
func TestFrozenServer(t *testing.T) {
	t.Parallel()
	f := newFixture(t, options{
		fields:    map[string]any{"openbao.timeout": "2s"},
		deadlines: []time.Duration{1500 * time.Millisecond, 2 * time.Second},
	})
	before, err := readResourceUsage(t.Context(), f.provider)
	must.Succeed(f.t, err)
	frozen := f.startPhase("frozen", outageFailures(codes.DeadlineExceeded)...)
	must.Succeed(f.t, f.openbao.Suspend())
	t.Cleanup(func() { _ = f.openbao.Resume() })
	f.runLoadFor(10 * time.Second)
	f.waitForInFlightAtMost(callerCount)
	during, err := readResourceUsage(t.Context(), f.provider)
	must.Succeed(f.t, err)
	f.addNote("before: %v; after 10 s: %v", before, during)
	// A trial request closes its connection when it times out, so sockets must not accumulate.
	f.assertAtMost("sockets after 10 s", during.sockets, before.sockets+8)
	f.assertAtMost("requests sent while frozen", f.requestsSent()-frozen.sent, maxOutageRequests(time.Since(frozen.start)))
	resumed := f.startPhase("resumed", outageFailures(codes.DeadlineExceeded)...)
	must.Succeed(f.t, f.openbao.Resume())
	f.waitForRecovery(resumed.start)
	f.stopAndVerify()
}

// TestServerCAChange checks that the provider rejects a server certificate from an unknown CA, and
// accepts it without a restart once the CA is in openbao.caCertFile.
func TestServerCAChange(t *testing.T) {
	t.Parallel()
	f := newFixture(t, options{})
	old, caFile := f.openbao.CA(), f.openbao.CAFile()
	f.startPhase("untrusted CA", outageFailures()...)
	newCA := testenv.CA(t)
	must.Succeed(f.t, f.openbao.Stop())
	// Start counting now, because the server may have responded while shutting down.
	outageStart, sent := time.Now(), f.requestsSent()
	must.Succeed(f.t, f.openbao.RestartWithCA(t.Context(), newCA))
	poll.Until(t, "three failed TLS handshakes", func() bool {
		return f.metrics().sum("openbao_kms_openbao_requests_total", `status="openbao_tls_failed"`) >= 3
	})
	poll.Until(t, "the provider to become unready", func() bool { return f.provider.Ready(t.Context()) != nil })
	before := f.auditedRequests()
	f.runLoadFor(2 * time.Second)
	f.assertAtMost("requests attempted against the untrusted server", f.requestsSent()-sent, maxOutageRequests(time.Since(outageStart)))
	if log := string(readFile(f, f.provider.Files.Log)); !strings.Contains(log, "openbao.caCertFile") {
		t.Error("the provider log does not mention openbao.caCertFile")
	}
	if got := f.auditedRequests(); got != before {
		t.Errorf("requests reached the untrusted server: %+v", got.minus(before))
	}

	f.startPhase("both CAs in the file", outageFailures()...)
	f.writeFile(caFile, append(readFile(f, caFile), readFile(f, newCA.CertFile())...))
	f.waitForRecovery(time.Now())

	// With both CAs trusted, rolling back the server certificate needs no change to the provider.
	f.startPhase("original CA restored", outageFailures()...)
	must.Succeed(f.t, f.openbao.RestartWithCA(t.Context(), old))
	f.waitForRecovery(time.Now())
	f.stopAndVerify()
}

func readFile(f *fixture, name string) []byte {
	f.t.Helper()
	content, err := os.ReadFile(name)
	must.Succeed(f.t, err)
	return content
}
