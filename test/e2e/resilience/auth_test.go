package resilience

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// loginFailures returns the failures allowed while the provider cannot obtain a token.
func loginFailures() []allowedFailure {
	return []allowedFailure{allow(encrypt, codes.Unauthenticated, codes.FailedPrecondition), allow(decrypt, codes.Unauthenticated)}
}

// TestJWTExpires lets the JWT on disk expire and then replaces it. The provider must not send the
// expired JWT to OpenBao and must recover without a restart.
func TestJWTExpires(t *testing.T) {
	t.Parallel()
	f := newFixture(t, options{
		role:   map[string]any{"token_ttl": "3s"},
		fields: map[string]any{"auth.jwt.minRemainingTtl": "0s", "auth.jwt.clockSkewLeeway": "0s"},
	})
	// Write the short-lived JWT after startup, whose duration varies. The provider logs in every
	// 1.5 seconds.
	written := f.startPhase("about to expire")
	expiry := time.Now().Add(6 * time.Second).Truncate(time.Second)
	must.Succeed(f.t, f.openbao.WriteJWT(f.provider.Files.JWT, map[string]any{"exp": expiry.Unix()}))
	// The last token remains valid for over a second after the JWT has expired.
	f.runLoadFor(time.Until(expiry))
	expired := f.startPhase("expired", loginFailures()...)
	f.waitForCode(expired.start, encrypt, codes.Unauthenticated, codes.FailedPrecondition)
	f.waitForCode(expired.start, decrypt, codes.Unauthenticated)
	// Calls fail only after the last login that started in time has ended, so count from here.
	failing := f.startPhase("without a token", loginFailures()...)
	if logins := failing.audited.minus(written.audited).logins; logins < 2 {
		t.Errorf("got %d logins shortly before the JWT expired, want at least 2", logins)
	}
	f.runLoadFor(4 * time.Second)
	f.assertAtMost("logins with an expired JWT", f.requestsSince(failing).logins, 0)

	replaced := f.startPhase("replaced", loginFailures()...)
	must.Succeed(f.t, f.openbao.WriteJWT(f.provider.Files.JWT, nil))
	f.waitForRecovery(replaced.start)
	f.stopAndVerify()
}

// TestAuthMethodRecovery checks for each auth method that the provider replaces a revoked token,
// backs off while its credential is rejected, and picks up a valid credential without a restart.
func TestAuthMethodRecovery(t *testing.T) {
	t.Parallel()
	shortTTL := map[string]any{"token_ttl": "4s"}
	for name, start := range map[string]func(t *testing.T) (f *fixture, invalidate, replace func() error){
		"jwt": func(t *testing.T) (f *fixture, invalidate, replace func() error) {
			f = newFixture(t, options{role: shortTTL})
			return f, func() error {
				untrusted, err := framework.NewIssuer()
				must.Succeed(f.t, err)
				jwt, err := untrusted.Mint(nil)
				f.writeFile(f.provider.Files.JWT, []byte(jwt))
				return err
			}, func() error { return f.openbao.WriteJWT(f.provider.Files.JWT, nil) }
		},
		"approle": func(t *testing.T) (f *fixture, invalidate, replace func() error) {
			file := filepath.Join(testenv.Dir(t), "secret-id")
			write := func(uses int) error {
				return f.openbao.WriteSecretID(t.Context(), file, map[string]any{"num_uses": uses})
			}
			f = newFixture(t, options{
				fields: map[string]any{
					"auth.method": "approle", "auth.jwt.mountPath": nil, "auth.jwt.role": nil, "auth.jwt.jwtFile": nil,
					"auth.approle.mountPath": framework.AppRoleMount, "auth.approle.roleId": framework.JWTRole, "auth.approle.secretIdFile": file,
				},
				prepare: func(started *fixture) {
					f = started
					must.Succeed(f.t, f.openbao.EnableAppRole(t.Context(), shortTTL))
					must.Succeed(f.t, write(0))
				},
			})
			return f, func() error { return write(1) }, func() error { return write(0) }
		},
		// The token endpoint rejects the client, so no login reaches OpenBao.
		"oauth2": func(t *testing.T) (f *fixture, invalidate, replace func() error) {
			f = &fixture{t: t, openbao: testenv.OpenBao(t, framework.OpenBaoOptions{})}
			fields, secret := testenv.TokenEndpoint(t, f.openbao)
			f.start(options{role: shortTTL, fields: fields})
			write := func(text string) error { f.writeFile(secret, []byte(text)); return nil }
			return f, func() error { return write("wrong") }, func() error { return write(testenv.ClientSecret) }
		},
		// As with the kubelet, the certificate and key share one file behind a symlink that is
		// swapped.
		"cert": func(t *testing.T) (f *fixture, invalidate, replace func() error) {
			dir, trusted, untrusted, written := testenv.Dir(t), testenv.CA(t), testenv.CA(t), 0
			current := filepath.Join(dir, "kubelet-client-current.pem")
			write := func(ca *framework.CA) error {
				pair, err := ca.Issue("provider", clientCertRequest)
				must.Succeed(f.t, err)
				certificate, err := os.ReadFile(pair.CertFile)
				must.Succeed(f.t, err)
				key, err := os.ReadFile(pair.KeyFile)
				must.Succeed(f.t, err)
				written++
				next := filepath.Join(dir, fmt.Sprintf("kubelet-client-%d.pem", written))
				f.writeFile(next, append(certificate, key...))
				must.Succeed(f.t, os.Symlink(next, current+".new"))
				return os.Rename(current+".new", current)
			}
			f = newFixture(t, options{
				fields: map[string]any{
					"auth.method": "cert", "auth.jwt.mountPath": nil, "auth.jwt.role": nil, "auth.jwt.jwtFile": nil,
					"auth.cert.mountPath": framework.CertMount, "auth.cert.certificateFile": current,
				},
				prepare: func(started *fixture) {
					f = started
					must.Succeed(f.t, f.openbao.EnableCertLogin(t.Context(), trusted))
					must.Succeed(f.t, f.openbao.UpdateCertRole(t.Context(), trusted, shortTTL))
					must.Succeed(f.t, write(trusted))
				},
			})
			return f, func() error { return write(untrusted) }, func() error { return write(trusted) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, invalidate, replace := start(t)
			// The provider logs in every two seconds. If it is doing so now, both of its tokens are revoked,
			// and calls that are retried with the new one return PermissionDenied.
			revoked := f.startPhase("revoked", allow(encrypt, append(deniedCodes, codes.FailedPrecondition)...), allow(decrypt, deniedCodes...))
			poll.UntilSuccess(t, "an unexpired token to be revoked", func() error {
				n, err := f.openbao.RevokeLogins(t.Context())
				if n == 0 && err == nil {
					err = errors.New("no token to revoke")
				}
				return err
			})
			f.waitForRecovery(revoked.start)

			rejected := f.startPhase("rejected", loginFailures()...)
			must.Succeed(f.t, invalidate())
			f.waitForCode(rejected.start, encrypt, codes.Unauthenticated, codes.FailedPrecondition)
			f.waitForCode(rejected.start, decrypt, codes.Unauthenticated)
			f.runLoadFor(3 * time.Second)
			f.assertAtMost("logins with a rejected credential", f.requestsSince(rejected).logins, maxFailedLogins(time.Since(rejected.start)))

			replaced := f.startPhase("replaced", loginFailures()...)
			must.Succeed(f.t, replace())
			f.waitForRecovery(replaced.start)
			f.stopAndVerify()
		})
	}
}
