package resilience

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
)

// isLongRun reports whether the disruption and token tests should run for several minutes.
func isLongRun() bool { return os.Getenv("BAOKMS_TEST_BOUND") == "large" }

// TestShortLivedTokens uses tokens that repeatedly reach their maximum TTL under load. No call may
// fail, because the provider replaces each token before it expires.
func TestShortLivedTokens(t *testing.T) {
	t.Parallel()
	duration := 25 * time.Second
	if isLongRun() {
		duration = 5 * time.Minute
	}
	for _, c := range []struct {
		name string
		role map[string]any
		// deniedPath is removed from the policy.
		deniedPath string
		// window is auth.loginBeforeTokenExpiry. If empty, it defaults to 5m, which exceeds every
		// TTL here.
		window string
		// The minimum intervals between logins and between renewals. A zero renewalInterval forbids
		// renewals.
		loginInterval, renewalInterval time.Duration
		renews                         bool
	}{
		{
			// The token is renewed at 3s, 6s and 9s. The last TTL does not exceed the window, so a
			// login follows.
			name: "renewed until the maximum TTL", role: map[string]any{"token_ttl": "6s", "token_max_ttl": "12s"}, window: "3s",
			loginInterval: 6 * time.Second, renewalInterval: 2500 * time.Millisecond, renews: true,
		},
		{
			// Each denied renewal is followed by a login.
			name: "renewal denied", role: map[string]any{"token_ttl": "6s"}, deniedPath: "auth/token/renew-self", window: "3s",
			loginInterval: 2500 * time.Millisecond, renewalInterval: 2500 * time.Millisecond,
		},
		{
			name: "batch tokens", role: map[string]any{"token_ttl": "6s", "token_max_ttl": "12s", "token_type": "batch"}, window: "3s",
			loginInterval: 2500 * time.Millisecond,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			fields := map[string]any{}
			if c.window != "" {
				fields["auth.loginBeforeTokenExpiry"] = c.window
				fields["auth.tokenRenewalIncrement"] = "6s"
			}
			f := newFixture(t, options{role: c.role, fields: fields, prepare: func(f *fixture) {
				if c.deniedPath != "" {
					policy := strings.ReplaceAll(policy.Render(framework.DefaultMount, framework.DefaultKey), c.deniedPath, "unused")
					must.Succeed(f.t, f.openbao.WritePolicy(t.Context(), framework.PolicyName, policy))
				}
			}})
			started := f.startPhase("short-lived tokens")
			f.runLoadFor(duration)
			s, elapsed := f.requestsSince(started), time.Since(started.start)
			f.assertAtMost("logins", s.logins, int(elapsed/c.loginInterval)+1)
			if s.logins < 2 {
				t.Errorf("got %d logins, want at least 2", s.logins)
			}
			if c.renewalInterval == 0 {
				f.assertAtMost("renewals", s.renewals, 0)
			} else {
				f.assertAtMost("renewals", s.renewals, int(elapsed/c.renewalInterval)+1)
			}
			all := f.auditedRequests()
			f.assertCounter(loginsTotal, all.logins)
			f.assertCounter("openbao_kms_auth_renewal_total", all.renewals)
			if ttl, limit := f.metrics()["openbao_kms_token_ttl_seconds"], 6.0; ttl <= 0 || ttl > limit {
				t.Errorf("token TTL = %vs, want a value in (0, %v]", ttl, limit)
			}
			// The count can end between a denied renewal and the login that follows it.
			if renews := s.renewals > s.logins+1; renews != c.renews {
				t.Errorf("got %d renewals and %d logins; tokens were renewed = %v, want %v", s.renewals, s.logins, renews, c.renews)
			}
			f.stopAndVerify()
		})
	}
}
