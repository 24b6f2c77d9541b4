package auth_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/auth"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/transit"
)

// fakeOpenBao is an in-memory OpenBao for use with synctest. It fails the test if the client
// violates the concurrency or rate limits on logins and retries.
type fakeOpenBao struct {
	t       *testing.T
	jwtFile string

	mu               sync.Mutex
	tokens           map[string]*tokenLease
	granted          int
	ttl              time.Duration
	maxTTL           time.Duration
	latency          time.Duration
	denied           map[string]bool // by operation
	loginStatus      int             // HTTP status for every login, or 0 to accept logins
	sealed           bool
	hangLogins       bool
	denyRenewals     bool
	rejected         map[string]time.Time // time of the last rejection, by operation and token
	authInFlight     int                  // running logins and renewals
	logins           []time.Time          // start times
	renewals         int
	lastLoginFailure time.Time
	// recoveries holds the start times of successful recovery logins.
	recoveries []time.Time
}

type tokenLease struct{ expiry, maxExpiry time.Time }

func newFakeOpenBao(t *testing.T) *fakeOpenBao {
	t.Helper()
	f := &fakeOpenBao{
		t: t, jwtFile: filepath.Join(t.TempDir(), "jwt"),
		tokens: map[string]*tokenLease{}, denied: map[string]bool{}, rejected: map[string]time.Time{},
		ttl: time.Hour, maxTTL: 24 * time.Hour, latency: 2 * time.Millisecond,
	}
	f.writeJWT(time.Now().Add(1000 * time.Hour))
	return f
}

func (f *fakeOpenBao) writeJWT(expiry time.Time) {
	f.t.Helper()
	enc := base64.RawURLEncoding.EncodeToString
	jwt := enc([]byte(`{"alg":"ES256"}`)) + "." + enc(fmt.Appendf(nil, `{"exp":%d}`, expiry.Unix())) + "." + enc([]byte("x"))
	if err := os.WriteFile(f.jwtFile, []byte(jwt), 0o600); err != nil {
		f.t.Error(err)
	}
}

// newClient returns a real Transit client and Session that use the fake with JWT auth.
func (f *fakeOpenBao) newClient(window time.Duration) (*transit.Client, *auth.Session) {
	f.t.Helper()
	conn, err := openbao.New(openbao.Options{Addresses: []string{"https://bao.test"}, Timeout: 2 * time.Second, RoundTripper: f})
	if err != nil {
		f.t.Fatal(err)
	}
	session := auth.NewSession(auth.Options{
		Login:  auth.New(conn, config.Auth{JWT: &config.JWTAuth{MountPath: "auth/jwt", Role: "r", JWTFile: f.jwtFile}}, nil),
		Window: window, RenewalIncrement: 2 * window, RequestTimeout: 2 * time.Second, Observer: f,
	})
	return transit.New(conn, session, "transit", "k"), session
}

// binding identifies key version 1.
var binding, _ = identity.Scope{
	ProviderName: "p", ClusterID: "c", OpenBaoInstanceID: "i", TransitMountID: "m", KeyLineageID: "l",
}.Bind(1, 1)

func encrypt(ctx context.Context, c *transit.Client) error {
	_, err := c.Encrypt(ctx, binding, []byte("x"))
	return err
}

func decrypt(ctx context.Context, c *transit.Client) error {
	_, err := c.Decrypt(ctx, binding, []byte("vault:v1:eA=="))
	return err
}

func readUpsert(ctx context.Context, c *transit.Client) error {
	_, err := c.ReadUpsertDisabled(ctx)
	return err
}

func (f *fakeOpenBao) LoginDone(string)   {}
func (f *fakeOpenBao) RenewalDone(string) {}

// RecoveryDone checks the minimum interval between successful recoveries. Failed ones follow the
// login backoff instead.
func (f *fakeOpenBao) RecoveryDone(status string) {
	if status != openbao.StatusOK {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.recoveries = append(f.recoveries, f.logins[len(f.logins)-1])
	if n := len(f.recoveries); n > 1 && f.recoveries[n-1].Sub(f.recoveries[n-2]) < recoveryDelay {
		f.t.Errorf("recovery %d started only %v after the previous one", n, f.recoveries[n-1].Sub(f.recoveries[n-2]))
	}
}

func (f *fakeOpenBao) RoundTrip(r *http.Request) (*http.Response, error) {
	var body map[string]any
	if r.Body != nil {
		_ = json.NewDecoder(r.Body).Decode(&body)
		r.Body.Close()
	}
	operation, token := operationOf(r.URL.Path), r.Header.Get("X-Vault-Token")
	f.mu.Lock()
	f.beginRequest(operation, token)
	latency := f.latency
	if f.hangLogins && operation == "login" {
		latency = time.Hour
	}
	f.mu.Unlock()

	timer := time.NewTimer(latency)
	defer timer.Stop()
	select {
	case <-r.Context().Done():
		f.mu.Lock()
		f.endRequest(operation)
		f.mu.Unlock()
		return nil, r.Context().Err()
	case <-timer.C:
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.endRequest(operation)
	status, response := f.handleRequest(operation, token, body)
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(response))}, nil
}

func operationOf(path string) string {
	for part, operation := range map[string]string{
		"/login": "login", "/renew-self": "renew", "/encrypt/": "encrypt", "/decrypt/": "decrypt", "/config/keys": "upsert",
	} {
		if strings.Contains(path, part) {
			return operation
		}
	}
	return "metadata"
}

// beginRequest records an incoming request and checks the client's invariants.
func (f *fakeOpenBao) beginRequest(operation, token string) {
	now := time.Now()
	if at, known := f.rejected[operation+" "+token]; known && now.After(at) && now.Sub(at) < time.Second {
		f.t.Errorf("%s was retried with a token that was rejected only %v ago", operation, now.Sub(at))
	}
	if operation != "login" && operation != "renew" {
		return
	}
	if f.authInFlight++; f.authInFlight > 1 {
		f.t.Errorf("%d concurrent logins and renewals, want 1", f.authInFlight)
	}
	if operation == "renew" {
		f.renewals++
		return
	}
	if since := now.Sub(f.lastLoginFailure); since < time.Second/2 {
		f.t.Errorf("a login started only %v after a failed one", since)
	}
	f.logins = append(f.logins, now)
}

func (f *fakeOpenBao) endRequest(operation string) {
	if operation == "login" || operation == "renew" {
		f.authInFlight--
	}
}

func (f *fakeOpenBao) handleRequest(operation, token string, body map[string]any) (int, string) {
	now := time.Now()
	lease := f.tokens[token]
	valid := lease != nil && now.Before(lease.expiry)
	switch {
	case f.sealed:
		if operation == "login" {
			f.lastLoginFailure = now
		}
		return 503, `{"errors":["Vault is sealed"]}`
	case operation == "login" && f.loginStatus != 0:
		f.lastLoginFailure = now
		return f.loginStatus, `{"errors":["login rejected"]}`
	case operation == "login":
		f.granted++
		token = fmt.Sprint("hvs.", f.granted)
		lease = &tokenLease{maxExpiry: now.Add(f.maxTTL)}
		f.tokens[token] = lease
		return f.extendLease(token, lease, f.ttl)
	case !valid || f.denied[operation] || operation == "renew" && f.denyRenewals:
		if operation != "renew" {
			f.rejected[operation+" "+token] = now
		}
		if valid {
			return 403, `{"errors":["1 error occurred:\n\t* permission denied\n\n"]}`
		}
		return 403, `{"errors":["permission denied"]}`
	case operation == "renew":
		return f.extendLease(token, lease, time.Duration(body["increment"].(float64))*time.Second)
	}
	// A request that was in flight can succeed just after a rejection, which ends the client's delay.
	maps.DeleteFunc(f.rejected, func(key string, _ time.Time) bool { return strings.HasPrefix(key, operation+" ") })
	return 200, map[string]string{
		"encrypt": `{"data":{"ciphertext":"vault:v1:eA=="}}`,
		"decrypt": `{"data":{"plaintext":"eA=="}}`,
		"upsert":  `{"data":{"disable_upsert":true}}`,
	}[operation]
}

func (f *fakeOpenBao) extendLease(token string, l *tokenLease, ttl time.Duration) (int, string) {
	now := time.Now()
	ttl = min(ttl, l.maxExpiry.Sub(now)).Truncate(time.Second)
	l.expiry = now.Add(ttl)
	return 200, fmt.Sprintf(`{"auth":{"client_token":%q,"lease_duration":%d,"renewable":true}}`, token, int(ttl.Seconds()))
}

// update calls change while holding the lock.
func (f *fakeOpenBao) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// revokeTokens revokes all tokens.
func (f *fakeOpenBao) revokeTokens() { f.update(func() { clear(f.tokens) }) }
