package resilience

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
)

// TestRateLimit applies a rate limit quota to the Transit mount, and then a global one that also
// affects logins.
func TestRateLimit(t *testing.T) {
	t.Parallel()
	f := newFixture(t, options{role: map[string]any{"token_ttl": "6s"}})
	limited := []allowedFailure{allow(encrypt, codes.ResourceExhausted, codes.FailedPrecondition), allow(decrypt, codes.ResourceExhausted)}
	// While deleting a quota, OpenBao may respond with 500 "store is stopped".
	removing := []allowedFailure{
		allow(encrypt, codes.ResourceExhausted, codes.FailedPrecondition, codes.Unavailable),
		allow(decrypt, codes.ResourceExhausted, codes.Unavailable),
	}
	mount := f.startPhase("mount quota", limited...)
	must.Succeed(f.t, f.openbao.SetRateLimit(t.Context(), "mount", framework.DefaultMount, 5, time.Second))
	f.waitForCode(mount.start, decrypt, codes.ResourceExhausted)
	f.runLoadFor(5 * time.Second)
	f.startPhase("mount quota removed", removing...)
	must.Succeed(f.t, f.openbao.RemoveRateLimit(t.Context(), "mount"))
	f.waitForRecovery(time.Now())

	global := f.startPhase("global quota", limited...)
	must.Succeed(f.t, f.openbao.SetRateLimit(t.Context(), "all", "", 1, time.Second))
	f.runLoadFor(10 * time.Second)
	// Rate-limited requests are not audited, and a successful login lasts for half of the token's TTL.
	f.assertAtMost("logins while rate limited", f.requestsSince(global).logins, 1+int(time.Since(global.start)/(3*time.Second)))
	removed := f.startPhase("global quota removed", removing...)
	poll.UntilSuccess(t, "the quota to be removed", func() error { return f.openbao.RemoveRateLimit(t.Context(), "all") })
	removedAt := time.Now()
	// The token can still expire during the login backoff, so recovery requires a new login.
	poll.Until(t, "a login", func() bool { return f.requestsSince(removed).logins > 0 })
	f.waitForRecovery(removedAt)
	f.stopAndVerify()
}
