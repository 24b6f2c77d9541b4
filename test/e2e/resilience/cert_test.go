package resilience

import (
	"testing"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// clientCertRequest describes the provider's client certificates.
var clientCertRequest = framework.CertRequest{CommonName: "node-a", Lifetime: time.Hour}

// newCertFixture starts a fixture that uses certificate authentication. It also returns the CA that
// OpenBao trusts and the provider's certificate files.
func newCertFixture(t *testing.T, role, fields map[string]any) (f *fixture, clientCA *framework.CA, files framework.CertFiles) {
	t.Helper()
	clientCA = testenv.CA(t)
	files, err := clientCA.Issue("provider", clientCertRequest)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]any{
		"auth.method": "cert", "auth.jwt.mountPath": nil, "auth.jwt.role": nil, "auth.jwt.jwtFile": nil,
		"auth.cert.mountPath": framework.CertMount, "auth.cert.name": framework.JWTRole,
		"auth.cert.certificateFile": files.CertFile, "auth.cert.keyFile": files.KeyFile,
	}
	f = newFixture(t, options{fields: withDefaults(fields, all), prepare: func(f *fixture) {
		must.Succeed(f.t, f.openbao.EnableCertLogin(t.Context(), clientCA))
		must.Succeed(f.t, f.openbao.UpdateCertRole(t.Context(), clientCA, role))
	}})
	return f, clientCA, files
}

// TestCertificateReplaced rotates the client certificate on disk. OpenBao binds a token to its
// login certificate and rejects the next renewal. The provider must log in once, and no call may
// fail.
func TestCertificateReplaced(t *testing.T) {
	t.Parallel()
	role := map[string]any{"token_ttl": "6s", "token_max_ttl": "60s"}
	f, clientCA, _ := newCertFixture(t, role, map[string]any{"auth.loginBeforeTokenExpiry": "3s", "auth.tokenRenewalIncrement": "6s"})
	// The provider renews its token every 3 seconds.
	waitForRenewals := func(p *phase, n int) {
		t.Helper()
		poll.Until(t, "token renewals", func() bool { return f.requestsSince(p).renewals >= n })
	}
	original := f.startPhase("original certificate")
	waitForRenewals(original, 2)
	if n := f.requestsSince(original).logins; n != 0 {
		t.Errorf("got %d logins while the token was renewable, want 0", n)
	}
	replaced := f.startPhase("replaced")
	_, err := clientCA.Issue("provider", clientCertRequest)
	must.Succeed(f.t, err)
	// The first renewal is rejected, and the second one renews the new token.
	waitForRenewals(replaced, 2)
	f.assertAtMost("logins after the certificate was replaced", f.requestsSince(replaced).logins, 1)
	all := f.auditedRequests()
	f.assertCounter(loginsTotal, all.logins)
	f.assertCounter("openbao_kms_auth_renewal_total", all.renewals)
	if ttl := f.metrics()[`openbao_kms_credential_ttl_seconds{field="auth.cert.certificateFile"}`]; ttl < 3000 || ttl > 3600 {
		t.Errorf("certificate TTL = %vs, want almost one hour", ttl)
	}
	f.stopAndVerify()
}
