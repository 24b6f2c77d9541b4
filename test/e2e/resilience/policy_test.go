package resilience

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
)

// policyAllowing returns a policy that allows only the given operations: "encrypt", "decrypt",
// "keys", "config" or "capabilities".
func policyAllowing(operations ...string) string {
	var text strings.Builder
	for _, name := range operations {
		path, capability := fmt.Sprintf("%s/%s/%s", framework.DefaultMount, name, framework.DefaultKey), "update"
		switch name {
		case "keys":
			capability = "read"
		case "config":
			path, capability = framework.DefaultMount+"/config/keys", "read"
		case "capabilities":
			path = "sys/capabilities-self"
		}
		fmt.Fprintf(&text, "path %q {\n  capabilities = [%q]\n}\n", path, capability)
	}
	return text.String()
}

// deniedCodes are the codes allowed for an operation that the policy denies.
var deniedCodes = []codes.Code{codes.PermissionDenied, codes.Unauthenticated}

// TestPolicyRestricted checks that denied operations do not cause a login storm and that permitted
// operations keep working.
func TestPolicyRestricted(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		policy  string
		allowed []allowedFailure
		// denied lists the methods that must fail.
		denied []method
	}{
		{
			// The next probe checks the token's capabilities and makes Status unhealthy, which
			// blocks Encrypt.
			"encrypt and decrypt denied", policyAllowing("keys", "config", "capabilities"),
			[]allowedFailure{allow(encrypt, append(deniedCodes, codes.FailedPrecondition)...), allow(decrypt, deniedCodes...)},
			[]method{encrypt, decrypt},
		},
		{
			"metadata denied", policyAllowing("encrypt", "decrypt"),
			// Without key metadata, Status is unhealthy and Encrypt is blocked. Decrypt keeps
			// working.
			[]allowedFailure{allow(encrypt, codes.FailedPrecondition)}, nil,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, options{})
			restricted := f.startPhase("restricted", c.allowed...)
			must.Succeed(f.t, f.openbao.WritePolicy(t.Context(), framework.PolicyName, c.policy))
			if c.denied != nil {
				// Only calls that are retried with a new token return PermissionDenied. They can be
				// of either method.
				f.waitForCodeFromAny(restricted.start, c.denied, codes.PermissionDenied)
				f.waitForCode(restricted.start, decrypt, codes.Unauthenticated)
				// The probe can be denied first, after which no Encrypt call reaches OpenBao.
				f.waitForCode(restricted.start, encrypt, codes.Unauthenticated, codes.FailedPrecondition)
			}
			poll.Until(t, "the provider to become unready", func() bool { return f.provider.Ready(t.Context()) != nil })
			f.runLoadFor(8 * time.Second)
			s, maxLogins := f.requestsSince(restricted), maxRecoveryLogins(time.Since(restricted.start))
			f.assertAtMost("logins while restricted", s.logins, maxLogins)
			// For each recovery login, every caller and probe may send one request before it and
			// one after it. Between logins, one trial request per second is allowed.
			for _, m := range c.denied {
				requests := map[method]int{encrypt: s.encrypts, decrypt: s.decrypts}[m]
				limit := maxLogins*2*(callerCount+2) + int(time.Since(restricted.start)/time.Second)
				f.assertAtMost("denied "+string(m)+" requests", requests, limit)
			}

			restored := f.startPhase("restored", c.allowed...)
			must.Succeed(f.t, f.openbao.WritePolicy(t.Context(), framework.PolicyName, policy.Render(framework.DefaultMount, framework.DefaultKey)))
			f.waitForRecovery(restored.start)
			f.assertAtMost("total logins", f.requestsSince(restricted).logins, maxRecoveryLogins(time.Since(restricted.start)))
			f.stopAndVerify()
		})
	}
}
