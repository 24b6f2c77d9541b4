package auth

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func TestRenewalResponses(t *testing.T) {
	const token = "hvs.canary-held"
	tokenBody := func(token string, ttl int, renewable bool) string {
		return fmt.Sprintf(`{"auth":{"client_token":%q,"lease_duration":%d,"renewable":%t}}`, token, ttl, renewable)
	}
	for name, c := range map[string]struct {
		status    int
		body      string
		ttl       time.Duration
		renewable bool
		cause     fault.Cause // None on success
		permanent bool
	}{
		"full TTL":      {200, tokenBody(token, 3600, true), time.Hour, true, fault.None, false},
		"reduced TTL":   {200, tokenBody(token, 7, true), 7 * time.Second, true, fault.None, false},
		"not renewable": {200, tokenBody(token, 60, false), time.Minute, false, fault.None, false},
		"batch":         {200, tokenBody("hvb.canary", 60, true), time.Minute, false, fault.None, false},
		"legacy batch":  {200, tokenBody("b.canary", 60, true), time.Minute, false, fault.None, false},
		"with warnings": {
			200, `{"warnings":["canary: TTL capped"],"auth":{"client_token":"` + token + `","lease_duration":60,"renewable":true}}`,
			time.Minute, true, fault.None, false,
		},
		"empty object":   {200, `{}`, 0, false, fault.Unavailable, false},
		"no body":        {204, ``, 0, false, fault.Unavailable, false},
		"no TTL":         {200, `{"auth":{"client_token":"canary","lease_duration":0}}`, 0, false, fault.Unavailable, false},
		"invalid token":  {200, `{"auth":{"client_token":"canary\u0000","lease_duration":60}}`, 0, false, fault.Unavailable, false},
		"not JSON":       {200, `<html>canary`, 0, false, fault.Unavailable, false},
		"truncated":      {200, `{"auth":{"client_token":"canary`, 0, false, fault.Unavailable, false},
		"revoked":        {403, `{"errors":["permission denied"]}`, 0, false, fault.Unauthenticated, true},
		"policy denial":  {403, `{"errors":["1 error occurred:\n\t* permission denied\n\n"]}`, 0, false, fault.Unauthenticated, true},
		"unauthorized":   {401, `{}`, 0, false, fault.Unauthenticated, true},
		"batch rejected": {400, `{"errors":["batch tokens cannot be renewed canary"]}`, 0, false, fault.RequestRejected, true},
		"no such path":   {404, `{"errors":["no handler for route canary"]}`, 0, false, fault.RequestRejected, true},
		"rate limit":     {429, `{"errors":["canary"]}`, 0, false, fault.RateLimited, false},
		"server error":   {500, `{"errors":["canary"]}`, 0, false, fault.Unavailable, false},
		"bad gateway":    {502, `canary`, 0, false, fault.Unavailable, false},
		"sealed":         {503, `{"errors":["Vault is sealed"]}`, 0, false, fault.Sealed, false},
		"redirect":       {307, ``, 0, false, fault.Unavailable, false},
		"too large":      {200, strings.Repeat("canary ", 100_000), 0, false, fault.Unavailable, false},
	} {
		for _, method := range []string{"jwt", "cert", "approle"} {
			t.Run(method+"/"+name, func(t *testing.T) {
				ca := newCanaryCA()
				fake, conn := startTLSServer(t, ca, nil, func(recordedRequest) (int, string) { return c.status, c.body })
				pair := newCertFiles(t)
				wantSerial := ""
				var login Login
				switch missingFile := filepath.Join(t.TempDir(), "missing"); method {
				case "jwt":
					login = newJWTLogin(conn, config.JWTAuth{JWTFile: missingFile})
				case "approle":
					login = New(conn, config.Auth{AppRole: &config.AppRoleAuth{SecretIDFile: missingFile}}, nil)
				case "cert":
					pair.writeNewCert(t, ca, nil)
					login, wantSerial = newCertLogin(conn, pair.authConfig()), "2"
				}
				grant, err := login.Renew(t.Context(), openbao.NewSecret(token), time.Hour)
				if c.cause == fault.None {
					if err != nil || grant.TTL != c.ttl || grant.Renewable != c.renewable {
						t.Errorf("Renew() = %+v, %v; want TTL %v, renewable %v", grant, err, c.ttl, c.renewable)
					}
				} else {
					assertFault(t, err, c.cause)
					assertMessage(t, "", err)
				}
				if isPermanentRejection(err) != c.permanent {
					t.Errorf("isPermanentRejection(%v) = %v, want %v", err, isPermanentRejection(err), c.permanent)
				}
				received := fake.requests()
				if len(received) != 1 || received[0].token != token || received[0].certSerial != wantSerial ||
					received[0].path != "/v1/auth/token/renew-self" || received[0].body["increment"] != 3600.0 {
					t.Errorf("requests = %v, want one renewal with an increment of 3600", received)
				}
			})
		}
	}
}

// Every error must name the operation and give a detail or a remedy.
func TestErrorMessages(t *testing.T) {
	s := NewSession(Options{Login: &fakeLogin{}})
	defer s.Close()
	_, panicErr := catchPanic(opLogin, func() (Grant, error) { panic("canary") })
	conn := startHTTPServer(t, func(http.ResponseWriter, *http.Request) {})
	pair := newCertFiles(t)
	_, missingErr := newCertLogin(conn, pair.authConfig()).Login(t.Context())
	pair.writeNewCert(t, newCanaryCA(), nil)
	_, plainHTTPErr := newCertLogin(conn, pair.authConfig()).Login(t.Context())
	for name, err := range map[string]error{
		"recovery delayed":        newRecoveryDelayedError(),
		"session closed":          newClosedError(),
		"renewal 400":             annotateRenewalError(newHTTPError(400)),
		"renewal 401":             annotateRenewalError(newHTTPError(401)),
		"renewal 403":             annotateRenewalError(newHTTPError(403)),
		"login timeout":           s.translateError(context.DeadlineExceeded, opLogin, "auth.loginTimeout", time.Second),
		"renewal timeout":         s.translateError(context.Canceled, opRenew, "openbao.timeout", time.Second),
		"panic":                   panicErr,
		"missing certificate":     missingErr,
		"certificate without TLS": plainHTTPErr,
	} {
		assertNoCanary(t, err.Error())
		f, ok := errors.AsType[*fault.Error](err)
		switch {
		case !ok || f.Op == "" || f.Detail+f.NextStep == "":
			t.Errorf("%s: error %q lacks an operation or an explanation", name, err)
		case errors.Is(err, missingErr): // the detail comes from package files
			goldentest.CheckEntry(t, name, f.NextStep)
		default:
			assertMessage(t, name, err)
		}
	}
}
