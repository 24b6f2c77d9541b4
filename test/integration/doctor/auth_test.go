package doctor

import (
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// unixTimeFromNow returns a time in the format of a JWT claim.
func unixTimeFromNow(d time.Duration) int64 { return time.Now().Add(d).Unix() }

// An invalid JWT must be detected locally, without a login attempt.
func TestJWTValidation(t *testing.T) {
	t.Parallel()
	shared := sharedOpenBao(t)
	seen := messageSet{}
	for _, c := range []struct {
		name           string
		claims, fields map[string]any
		mutate         func(t *testing.T, file string)
		usable         bool
		substrings     []string
	}{
		{name: "service account token", claims: map[string]any{"kubernetes.io": map[string]any{"namespace": "kube-system"}},
			usable: true, substrings: []string{"auth.jwt.jwtFile"}},
		{name: "expired", claims: map[string]any{"exp": unixTimeFromNow(-time.Hour)}, substrings: []string{"auth.jwt.jwtFile: ", "exp"}},
		{name: "wrong audience", fields: map[string]any{"auth.jwt.expectedAudience": "another"},
			substrings: []string{"aud", "auth.jwt.expectedAudience", "base64 -d"}},
		{name: "malformed", mutate: writeContent("not a JWT at all, but long enough", 0o600), substrings: []string{"auth.jwt.jwtFile"}},
		{name: "world-readable", mutate: setMode(0o644), substrings: []string{"auth.jwt.jwtFile", "0644", "chmod 0640"}},
		{name: "missing", mutate: removeFile, substrings: []string{"auth.jwt.jwtFile"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := newNode(t, shared, nodeOptions{claims: c.claims, fields: c.fields})
			if c.mutate != nil {
				c.mutate(t, node.files.JWT)
			}
			var logins atomic.Int32
			node.proxy.Observe(func(r *http.Request, _ []byte) {
				if strings.HasSuffix(r.URL.Path, "/login") {
					logins.Add(1)
				}
			})
			r := runDoctor(t, node)
			assertFindings(t, r, "auth.material")
			assertPassed(t, r, "openbao.reachable", "clock.skew")
			if c.usable {
				assertCheck(t, r, "auth.material", report.Warn, "service_account_token", c.substrings...)
				assertPassed(t, r, "auth.login", "auth.policy", "transit.key")
				return
			}
			assertCheck(t, r, "auth.material", report.Fail, "credential_unusable", c.substrings...)
			seen.assertDistinct(t, r, "auth.material")
			assertBlockedBy(t, r, "auth.login", "auth.material")
			if sent := logins.Load(); sent != 0 {
				t.Errorf("%d logins were sent although the credential is unusable", sent)
			}
		})
	}
}

func setMode(m os.FileMode) func(*testing.T, string) {
	return func(t *testing.T, file string) { t.Helper(); must.Succeed(t, os.Chmod(file, m)) }
}

func removeFile(t *testing.T, file string) { t.Helper(); must.Succeed(t, os.Remove(file)) }

// These credentials pass local validation but are rejected by OpenBao.
func TestLoginRejected(t *testing.T) {
	t.Parallel()
	shared := newIsolatedNode(t, nodeOptions{}).bao
	root := shared.Root()
	for _, c := range []struct {
		name            string
		claims, fields  map[string]any
		mutate, restore func(t *testing.T)
		substrings      []string
	}{
		{name: "wrong audience", claims: map[string]any{"aud": "another"}, substrings: []string{"JWT", "(HTTP 400)", "auth.jwt.role"}},
		{name: "wrong role", fields: map[string]any{"auth.jwt.role": "unknown"},
			substrings: []string{"(HTTP 400)", "bao read", "auth.jwt.role"}},
		{name: "wrong mount", fields: map[string]any{"auth.jwt.mountPath": "auth/nowhere"},
			substrings: []string{"(HTTP 403)", "bao auth list", "auth.jwt.mountPath", "openbao.namespace"}},
		{
			name: "deleted role",
			mutate: func(t *testing.T) {
				must.Succeed(t, root.Do(t.Context(), http.MethodDelete, framework.JWTMount+"/role/"+framework.JWTRole, nil, nil))
			},
			restore:    func(t *testing.T) { must.Succeed(t, shared.UpdateRole(t.Context(), nil)) },
			substrings: []string{fault.LoginRejected.Text(), "bao read", "auth.jwt.role"},
		},
		{
			name: "untrusted signing key",
			mutate: func(t *testing.T) {
				other, err := framework.NewIssuer()
				must.Succeed(t, err)
				must.Succeed(t, shared.TrustIssuers(t.Context(), other))
			},
			restore:    func(t *testing.T) { must.Succeed(t, shared.TrustIssuers(t.Context(), shared.Issuer())) },
			substrings: []string{"JWT", "jwt_validation_pubkeys"},
		},
		{
			name: "rate limited",
			mutate: func(t *testing.T) {
				must.Succeed(t, shared.SetRateLimit(t.Context(), "doctor", framework.JWTMount, 1, time.Hour))
				exhaustRateLimit(t, shared)
			},
			restore:    func(t *testing.T) { must.Succeed(t, shared.RemoveRateLimit(t.Context(), "doctor")) },
			substrings: []string{"(HTTP 429)", "quota"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := newNode(t, shared, nodeOptions{claims: c.claims, fields: c.fields})
			if c.mutate != nil {
				c.mutate(t)
				defer c.restore(t)
			}
			r := runDoctor(t, node)
			reason := "auth_failed"
			if c.name == "rate limited" {
				reason = "openbao_rate_limited"
			}
			assertCheck(t, r, "auth.login", report.Fail, reason, c.substrings...)
			assertFindings(t, r, "auth.login")
			assertPassed(t, r, "auth.material")
			assertBlockedBy(t, r, "transit.key", "auth.login")
		})
	}
	assertFindings(t, runDoctor(t, newNode(t, shared, nodeOptions{})))
}

// exhaustRateLimit sends one login to use up the remaining quota.
func exhaustRateLimit(t *testing.T, bao *framework.OpenBao) {
	t.Helper()
	jwt, err := bao.MintJWT(nil)
	must.Succeed(t, err)
	_ = bao.Client().Do(t.Context(), http.MethodPost, framework.JWTMount+"/login",
		map[string]any{"role": framework.JWTRole, "jwt": jwt}, nil)
}

// Certificate authentication needs a direct connection, because the proxy would terminate TLS.
func TestCertificateAuth(t *testing.T) {
	t.Parallel()
	bao := newIsolatedNode(t, nodeOptions{}).bao
	ca, untrustedCA := testenv.CA(t), testenv.CA(t)
	must.Succeed(t, bao.EnableCertLogin(t.Context(), ca))
	for _, c := range []struct {
		name       string
		ca         *framework.CA
		fields     map[string]any
		mutate     func(t *testing.T, p framework.CertFiles)
		id         string // the check that must fail, if any
		reason     string
		substrings []string
	}{
		{name: "valid", id: ""},
		{name: "mismatched key", mutate: func(t *testing.T, p framework.CertFiles) {
			other, err := ca.Issue("other", framework.CertRequest{})
			must.Succeed(t, err)
			must.Succeed(t, os.Rename(other.KeyFile, p.KeyFile))
		}, id: "auth.material", substrings: []string{"auth.cert.keyFile"}},
		{name: "world-readable key", mutate: func(t *testing.T, p framework.CertFiles) { setMode(0o644)(t, p.KeyFile) },
			id: "auth.material", substrings: []string{"auth.cert.keyFile", "0644"}},
		{name: "untrusted CA", ca: untrustedCA, id: "auth.login", reason: "auth_failed",
			substrings: []string{fault.LoginRejected.Text(), "(HTTP 400)", "auth.cert."}},
		{name: "wrong role", fields: map[string]any{"auth.cert.name": "unknown"}, id: "auth.login",
			reason: "auth_failed", substrings: []string{fault.LoginRejected.Text(), "role"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.ca == nil {
				c.ca = ca
			}
			pair, err := c.ca.Issue("client-"+filepath.Base(testenv.Dir(t)), framework.CertRequest{CommonName: "node", Lifetime: year})
			must.Succeed(t, err)
			if c.mutate != nil {
				c.mutate(t, pair)
			}
			fields := map[string]any{
				"auth.method": "cert", "auth.jwt.mountPath": nil, "auth.jwt.role": nil, "auth.jwt.jwtFile": nil,
				"auth.cert.mountPath": framework.CertMount, "auth.cert.name": framework.JWTRole,
				"auth.cert.certificateFile": pair.CertFile, "auth.cert.keyFile": pair.KeyFile,
			}
			maps.Copy(fields, c.fields)
			r := runDoctor(t, newNode(t, bao, nodeOptions{fields: fields, direct: true}))
			if c.id == "" {
				assertFindings(t, r)
				assertCheck(t, r, "auth.expiry", report.Pass, "", "auth.cert.certificateFile", "until")
				assertPassed(t, r, "auth.login", "auth.policy", "transit.roundtrip")
				return
			}
			if c.reason == "" {
				c.reason = "credential_unusable"
			}
			assertCheck(t, r, c.id, report.Fail, c.reason, c.substrings...)
			assertFindings(t, r, c.id)
		})
	}
}

func TestAppRoleAuth(t *testing.T) {
	t.Parallel()
	bao := newIsolatedNode(t, nodeOptions{}).bao
	must.Succeed(t, bao.EnableAppRole(t.Context(), nil))
	rejected := fault.LoginRejected.Text()
	seen := messageSet{}
	for _, c := range []struct {
		name           string
		secret, fields map[string]any
		mutate         func(t *testing.T, file string)
		id, reason     string
		substrings     []string
	}{
		{name: "valid"},
		{name: "no uses left", secret: map[string]any{"num_uses": 1}, mutate: func(t *testing.T, file string) {
			// Each doctor run logs in once.
			assertFindings(t, runDoctor(t, newNode(t, bao, nodeOptions{fields: appRoleFields(file)})))
		}, id: "auth.login", reason: "auth_failed", substrings: []string{rejected, "auth.approle.secretIdFile"}},
		{name: "unknown secret ID", mutate: writeContent("00000000-0000-0000-0000-000000000000", 0o600),
			id: "auth.login", reason: "auth_failed", substrings: []string{rejected, "auth.approle.roleId"}},
		{name: "source address not allowed", secret: map[string]any{"cidr_list": "192.0.2.0/28"},
			id: "auth.login", reason: "auth_failed", substrings: []string{"secret_id_bound_cidrs"}},
		{name: "wrong role ID", fields: map[string]any{"auth.approle.roleId": "unknown"}, id: "auth.login",
			reason: "auth_failed", substrings: []string{rejected, "auth.approle.roleId"}},
		{name: "wrong mount", fields: map[string]any{"auth.approle.mountPath": "auth/nowhere"},
			id: "auth.login", reason: "auth_failed", substrings: []string{"auth.approle.mountPath"}},
		{name: "missing", mutate: removeFile, id: "auth.material", substrings: []string{"auth.approle.secretIdFile"}},
		{name: "empty", mutate: writeContent("\n", 0o600), id: "auth.material",
			substrings: []string{"auth.approle.secretIdFile: ", "empty"}},
		{name: "world-readable", mutate: setMode(0o644), id: "auth.material",
			substrings: []string{"auth.approle.secretIdFile", "0644", "chmod 0640"}},
		{name: "full CLI output instead of the secret ID", mutate: writeContent("secret_id    1234", 0o600),
			id: "auth.material", substrings: []string{"bao write -field=secret_id"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			file := filepath.Join(testenv.Dir(t), "secret-id")
			must.Succeed(t, bao.WriteSecretID(t.Context(), file, c.secret))
			if c.mutate != nil {
				c.mutate(t, file)
			}
			fields := appRoleFields(file)
			maps.Copy(fields, c.fields)
			r := runDoctor(t, newNode(t, bao, nodeOptions{fields: fields}))
			if c.id == "" {
				assertFindings(t, r)
				assertPassed(t, r, "auth.material", "auth.login", "auth.policy", "transit.roundtrip")
				return
			}
			if c.reason == "" {
				c.reason = "credential_unusable"
				seen.assertDistinct(t, r, c.id)
			}
			assertCheck(t, r, c.id, report.Fail, c.reason, c.substrings...)
			assertFindings(t, r, c.id)
		})
	}
}

// appRoleFields returns the configuration overrides for AppRole authentication.
func appRoleFields(file string) map[string]any {
	return map[string]any{
		"auth.method": "approle", "auth.jwt.mountPath": nil, "auth.jwt.role": nil, "auth.jwt.jwtFile": nil,
		"auth.approle.mountPath": framework.AppRoleMount, "auth.approle.roleId": framework.JWTRole, "auth.approle.secretIdFile": file,
	}
}

// The provider obtains its JWT with the OAuth 2.0 client credentials grant.
func TestOAuth2TokenEndpoint(t *testing.T) {
	t.Parallel()
	shared := sharedOpenBao(t)
	for _, c := range []struct {
		name       string
		mutate     func(t *testing.T, secret string)
		id         string
		substrings []string
	}{
		{name: "valid"},
		{name: "wrong secret", mutate: writeContent("wrong", 0o600), id: "auth.login",
			substrings: []string{"401", "invalid_client", "auth.jwt.oauth2.clientSecretFile"}},
		{name: "no secret", mutate: removeFile, id: "auth.material", substrings: []string{"auth.jwt.oauth2.clientSecretFile"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			fields, secret := testenv.TokenEndpoint(t, shared)
			if c.mutate != nil {
				c.mutate(t, secret)
			}
			r := runDoctor(t, newNode(t, shared, nodeOptions{fields: fields}))
			if c.id == "" {
				assertFindings(t, r)
				assertPassed(t, r, "auth.material", "auth.login", "transit.roundtrip")
				return
			}
			assertCheck(t, r, c.id, report.Fail,
				map[string]string{"auth.login": "auth_failed", "auth.material": "credential_unusable"}[c.id], c.substrings...)
			assertFindings(t, r, c.id)
		})
	}
}
