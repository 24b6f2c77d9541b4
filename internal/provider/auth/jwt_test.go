package auth

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/testutil/poll"
)

const (
	canaryToken = "hvs.CANARY-token"
	canaryMount = "auth/canary-mount"
	canaryRole  = "canary-role"
	canaryClaim = "canary-claim"
)

func assertNoCanary(t *testing.T, text string) {
	t.Helper()
	for _, canary := range []string{"canary", "eyj", "/v1/"} {
		if strings.Contains(strings.ToLower(text), canary) {
			t.Errorf("%q leaks %q", text, canary)
		}
	}
}

// assertFault checks that err has the wanted cause, leaks no canary and contains each of the facts,
// such as field names.
func assertFault(t *testing.T, err error, want fault.Cause, facts ...string) {
	t.Helper()
	if got := fault.CauseOf(err); got != want {
		t.Errorf("cause is %q (%v), want %q", got.Text(), err, want.Text())
	}
	for _, fact := range facts {
		if err == nil || !strings.Contains(err.Error(), fact) {
			t.Errorf("error = %v, want it to contain %q", err, fact)
		}
	}
	for e := err; e != nil; e = errors.Unwrap(e) {
		assertNoCanary(t, e.Error())
	}
}

// assertMessage compares the message of err with the test's golden file.
func assertMessage(t *testing.T, label string, err error) {
	t.Helper()
	goldentest.CheckEntry(t, label, fmt.Sprint(err))
}

// fakeJWT returns a JWT with a dummy signature, which the provider does not verify.
func fakeJWT(alg, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(`{"alg":"`+alg+`"}`)) + "." + encode([]byte(claims)) + "." + encode([]byte("signature"))
}

func encodeClaims(t testing.TB, m map[string]any) string {
	t.Helper()
	b, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// validateJWT returns only the error of checkJWT.
func validateJWT(token string, o config.JWTAuth, now time.Time) error {
	_, err := checkJWT(token, &o, now)
	return err
}

func TestJWTClaimValidation(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	at := func(d time.Duration) int64 { return now.Add(d).Unix() }
	defaults := config.JWTAuth{MinRemainingTTL: config.Duration(2 * time.Minute), ClockSkewLeeway: config.Duration(30 * time.Second)}
	lax := config.JWTAuth{ClockSkewLeeway: config.Duration(30 * time.Second)}
	strict := config.JWTAuth{
		MinRemainingTTL:  config.Duration(time.Minute),
		ExpectedIssuer:   "https://issuer",
		ExpectedAudience: []string{"another", "bao"},
		ExpectedSubject:  "node-1",
	}
	exp := at(time.Hour)
	type claimSet = map[string]any
	for name, c := range map[string]struct {
		auth   config.JWTAuth
		claims claimSet
		valid  bool
	}{
		"exp above the minimum":     {defaults, claimSet{"exp": at(121 * time.Second)}, true},
		"exp at the minimum":        {defaults, claimSet{"exp": at(120 * time.Second)}, true},
		"exp below the minimum":     {defaults, claimSet{"exp": at(119 * time.Second)}, false},
		"exp is now":                {defaults, claimSet{"exp": at(0)}, false},
		"exp past the leeway":       {defaults, claimSet{"exp": at(-31 * time.Second)}, false},
		"no minimum, in the leeway": {lax, claimSet{"exp": at(-29 * time.Second)}, true},
		"no minimum, at the leeway": {lax, claimSet{"exp": at(-30 * time.Second)}, true},
		"no minimum, expired":       {lax, claimSet{"exp": at(-31 * time.Second)}, false},
		"no exp":                    {defaults, claimSet{}, false},
		"exp null":                  {defaults, claimSet{"exp": nil}, false},
		"exp is text":               {defaults, claimSet{"exp": "canary"}, false},
		"exp is huge":               {defaults, claimSet{"exp": 1e300}, false},
		"nbf in the leeway":         {defaults, claimSet{"exp": exp, "nbf": at(29 * time.Second)}, true},
		"nbf at the leeway":         {defaults, claimSet{"exp": exp, "nbf": at(30 * time.Second)}, true},
		"nbf past the leeway":       {defaults, claimSet{"exp": exp, "nbf": at(31 * time.Second)}, false},
		"iat in the leeway":         {defaults, claimSet{"exp": exp, "iat": at(29 * time.Second)}, true},
		"iat at the leeway":         {defaults, claimSet{"exp": exp, "iat": at(30 * time.Second)}, true},
		"iat past the leeway":       {defaults, claimSet{"exp": exp, "iat": at(31 * time.Second)}, false},
		"all claims match":          {strict, claimSet{"exp": exp, "iss": "https://issuer", "aud": "bao", "sub": "node-1"}, true},
		"one of several audiences": {
			strict, claimSet{"exp": exp, "iss": "https://issuer", "aud": []string{"x", "bao"}, "sub": "node-1"}, true,
		},
		"wrong issuer":   {strict, claimSet{"exp": exp, "iss": canaryClaim, "aud": "bao", "sub": "node-1"}, false},
		"no issuer":      {strict, claimSet{"exp": exp, "aud": "bao", "sub": "node-1"}, false},
		"wrong audience": {strict, claimSet{"exp": exp, "iss": "https://issuer", "aud": canaryClaim, "sub": "node-1"}, false},
		"wrong audience list": {
			strict, claimSet{"exp": exp, "iss": "https://issuer", "aud": []string{canaryClaim}, "sub": "node-1"}, false,
		},
		"no audience":        {strict, claimSet{"exp": exp, "iss": "https://issuer", "sub": "node-1"}, false},
		"wrong subject":      {strict, claimSet{"exp": exp, "iss": "https://issuer", "aud": "bao", "sub": canaryClaim}, false},
		"numeric audience":   {strict, claimSet{"exp": exp, "iss": "https://issuer", "aud": 1, "sub": "node-1"}, false},
		"no expected values": {defaults, claimSet{"exp": exp, "iss": canaryClaim, "aud": canaryClaim, "sub": canaryClaim}, true},
	} {
		t.Run(name, func(t *testing.T) {
			err := validateJWT(fakeJWT("RS256", encodeClaims(t, c.claims)), c.auth, now)
			if c.valid {
				if err != nil {
					t.Errorf("unexpected error: %v", err)
				}
				return
			}
			assertFault(t, err, fault.LoginRejected)
			assertMessage(t, "", err)
		})
	}
}

func TestJWTFormatValidation(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	validClaims := `{"exp":1800003600}`
	assertRejected := func(label, token string) {
		t.Helper()
		err := validateJWT(token, config.JWTAuth{}, now)
		assertFault(t, err, fault.LoginRejected)
		assertMessage(t, label, err)
	}
	for _, alg := range []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"} {
		if err := validateJWT(fakeJWT(alg, validClaims), config.JWTAuth{}, now); err != nil {
			t.Errorf("algorithm %s was rejected: %v", alg, err)
		}
	}
	for _, alg := range []string{"none", "None", "", "HS256", "HS384", "HS512", "canary"} {
		assertFault(t, validateJWT(fakeJWT(alg, validClaims), config.JWTAuth{}, now), fault.LoginRejected, opCheckJWT)
	}
	assertRejected("algorithm none", fakeJWT("none", validClaims))
	for _, token := range []string{
		"canary", "a.b", "a.b.c", "eyJ.eyJ.eyJ", fakeJWT("RS256", validClaims) + ".x",
		"{" + validClaims + "}", strings.Repeat("canary", 1000),
	} {
		assertRejected("not a JWT", token)
	}
	for _, c := range []string{"", "canary", "[]", "1", `{"exp":1800003600`, `{"exp":1800003600}}`} {
		assertRejected("malformed claims", fakeJWT("RS256", c))
	}
}

func FuzzCheckJWT(f *testing.F) {
	f.Add(fakeJWT("RS256", `{"exp":1800003600,"aud":["a"],"iss":"i","sub":"s"}`))
	f.Add(fakeJWT("none", `{"exp":1}`))
	f.Add("a.b.c")
	f.Add("")
	o := config.JWTAuth{
		MinRemainingTTL:  config.Duration(time.Minute),
		ClockSkewLeeway:  config.Duration(time.Second),
		ExpectedAudience: []string{"a"},
		ExpectedIssuer:   "i",
		ExpectedSubject:  "s",
	}
	f.Fuzz(func(t *testing.T, token string) {
		err := validateJWT(token, o, time.Unix(1_800_000_000, 0))
		if err != nil && (fault.CauseOf(err) != fault.LoginRejected || len(err.Error()) > 300) {
			t.Errorf("unexpected error %q", err)
		}
	})
}

// startHTTPServer starts a plain HTTP server and returns a Conn to it.
func startHTTPServer(t *testing.T, handler http.HandlerFunc) *openbao.Conn {
	t.Helper()
	s := httptest.NewServer(handler)
	t.Cleanup(s.Close)
	conn, err := openbao.New(openbao.Options{Addresses: []string{s.URL}, Timeout: poll.Timeout, Namespace: "team"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

func writeCredential(t *testing.T, path, content string, mode os.FileMode) {
	t.Helper()
	writeFile(t, path, []byte(content), mode)
}

func newValidJWT(t *testing.T, id string) string {
	t.Helper()
	return fakeJWT("ES256", encodeClaims(t, map[string]any{"exp": time.Now().Add(time.Hour).Unix(), "jti": id}))
}

func TestJWTLogin(t *testing.T) {
	var received struct{ Role, JWT string }
	var path, namespace string
	conn := startHTTPServer(t, func(w http.ResponseWriter, r *http.Request) {
		path, namespace = r.URL.Path, r.Header.Get("X-Vault-Namespace")
		if err := json.NewDecoder(r.Body).Decode(&received); err != nil {
			t.Error(err)
		}
		_, _ = io.WriteString(w, `{"auth":{"client_token":"`+canaryToken+`","lease_duration":3600,"renewable":true,"num_uses":7}}`)
	})
	file := filepath.Join(t.TempDir(), "jwt")
	login := newJWTLogin(conn, config.JWTAuth{
		MountPath:       canaryMount,
		Role:            canaryRole,
		JWTFile:         file,
		MinRemainingTTL: config.Duration(time.Minute),
	})

	// The file is read for each login, and surrounding whitespace is trimmed.
	for _, id := range []string{"one", "two"} {
		token := newValidJWT(t, id)
		writeCredential(t, file, "\n "+token+"\r\n", 0o640)
		grant, err := login.Login(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if grant.Token.Reveal() != canaryToken || grant.TTL != time.Hour || !grant.Renewable || grant.NumUses != 7 {
			t.Errorf("Login() = %+v, want a renewable one-hour token with 7 uses", grant)
		}
		if received.JWT != token || received.Role != canaryRole || path != "/v1/"+canaryMount+"/login" || namespace != "team" {
			t.Errorf("unexpected login request %+v to %q in namespace %q", received, path, namespace)
		}
		assertNoCanary(t, fmt.Sprintf("%v %+v %#v", grant, grant, grant))
	}
}

func TestInvalidCredentialFileIsNotSent(t *testing.T) {
	var requests atomic.Int32
	conn := startHTTPServer(t, func(http.ResponseWriter, *http.Request) { requests.Add(1) })
	validJWT := newValidJWT(t, "x")
	dir := t.TempDir()
	path := func(name, content string, mode os.FileMode) string {
		p := filepath.Join(dir, name)
		writeCredential(t, p, content, mode)
		return p
	}
	jwt := func(file string) Login {
		return newJWTLogin(conn, config.JWTAuth{MountPath: canaryMount, Role: canaryRole, JWTFile: file})
	}
	approle := func(file string) Login {
		return New(conn, config.Auth{AppRole: &config.AppRoleAuth{MountPath: canaryMount, RoleID: canaryRole, SecretIDFile: file}}, nil)
	}
	both := []func(string) Login{jwt, approle}
	for name, c := range map[string]struct {
		file    string
		fact    string // substring of an error from package files; empty to use the golden file
		methods []func(string) Login
	}{
		"missing":            {filepath.Join(dir, "missing-file"), "missing-file", both},
		"world-readable":     {path("other", validJWT, 0o604), "chmod 0600", both},
		"empty":              {path("empty", "", 0o600), "", both},
		"blank":              {path("blank", " \n", 0o600), "", both},
		"expired":            {path("expired", fakeJWT("RS256", `{"exp":1}`), 0o600), "", []func(string) Login{jwt}},
		"algorithm none":     {path("none", fakeJWT("none", `{"exp":9999999999}`), 0o600), "", []func(string) Login{jwt}},
		"more than one word": {path("table", "secret_id    canary", 0o600), "", []func(string) Login{approle}},
	} {
		for _, method := range c.methods {
			login := method(c.file)
			_, loginErr := login.Login(t.Context())
			_, checkErr := login.Check()
			for _, err := range []error{loginErr, checkErr} {
				assertFault(t, err, fault.LoginRejected, c.fact)
				if c.fact == "" {
					assertMessage(t, login.Method()+" "+name, err)
				}
			}
		}
	}
	if n := requests.Load(); n != 0 {
		t.Errorf("%d logins reached OpenBao", n)
	}
}

func TestJWTLoginResponses(t *testing.T) {
	file := filepath.Join(t.TempDir(), "jwt")
	writeCredential(t, file, newValidJWT(t, "x"), 0o600)
	for body, label := range map[string]string{
		`{}`:                                 "missing token",
		``:                                   "missing token",
		`{"auth":{}}`:                        "missing token",
		`{"auth":null}`:                      "missing token",
		`{"data":{"id":"canary"}}`:           "missing token",
		`{"auth":{"client_token":"canary"}}`: "missing TTL",
		`{"auth":{"client_token":"canary","lease_duration":0}}`:           "missing TTL",
		`{"auth":{"client_token":"canary","lease_duration":-1}}`:          "missing TTL",
		`{"auth":{"client_token":"canary\nx","lease_duration":60}}`:       "invalid token",
		`{"auth":{"client_token":"canary é","lease_duration":60}}`:        "invalid token",
		`{"auth":{"client_token":"canary","lease_duration":"sometimes"}}`: "invalid JSON",
		`{"auth":{"client_token":"canary","lease_duration":60}`:           "invalid JSON",
	} {
		conn := startHTTPServer(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
		_, err := newJWTLogin(conn, config.JWTAuth{MountPath: canaryMount, Role: canaryRole, JWTFile: file}).Login(t.Context())
		assertFault(t, err, fault.Unavailable)
		assertMessage(t, label, err)
	}
	conn := startHTTPServer(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"auth":{"client_token":"t","lease_duration":9223372036854775807}}`)
	})
	grant, err := newJWTLogin(conn, config.JWTAuth{MountPath: canaryMount, Role: canaryRole, JWTFile: file}).Login(t.Context())
	if err != nil || grant.TTL != maxTTLSeconds*time.Second {
		t.Errorf("Login() = TTL %v, error %v; want the TTL capped", grant.TTL, err)
	}
	for uses, want := range map[string]int{"0": 0, "12": 12, "-3": 0, "null": 0} {
		conn := startHTTPServer(t, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, `{"auth":{"client_token":"t","lease_duration":60,"num_uses":`+uses+`}}`)
		})
		grant, err := newJWTLogin(conn, config.JWTAuth{MountPath: canaryMount, Role: canaryRole, JWTFile: file}).Login(t.Context())
		if err != nil || grant.NumUses != want || grant.Token.Reveal() != "t" {
			t.Errorf("num_uses %s: NumUses = %d, error = %v; want %d", uses, grant.NumUses, err, want)
		}
	}
	conn = startHTTPServer(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(400)
		_, _ = io.WriteString(w, `{"errors":["error validating token: canary"]}`)
	})
	_, err = newJWTLogin(conn, config.JWTAuth{MountPath: canaryMount, Role: canaryRole, JWTFile: file}).Login(t.Context())
	assertFault(t, err, fault.LoginRejected, "auth.jwt.role")
}
