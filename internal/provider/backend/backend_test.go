package backend_test

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/backend"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/files"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/testutil/certtest"
)

func openBackend(t *testing.T, c *config.Config, o backend.Options) *backend.Backend {
	t.Helper()
	b, err := backend.Open(c, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// recordingObserver records request and auth events.
type recordingObserver struct {
	mu     sync.Mutex
	events []string
}

func (o *recordingObserver) record(event string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.events = append(o.events, event)
}

func (o *recordingObserver) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.Join(o.events, ", ")
}

func (o *recordingObserver) RequestDone(_ context.Context, d openbao.RequestResult) {
	o.record(string(d.Operation) + " " + d.Status)
}
func (o *recordingObserver) LoginDone(status string)    { o.record("login " + status) }
func (o *recordingObserver) RenewalDone(status string)  { o.record("renewal " + status) }
func (o *recordingObserver) RecoveryDone(status string) { o.record("recovery " + status) }

func TestOpenNeedsNoCredentialOrNetwork(t *testing.T) {
	for _, method := range []string{"jwt", "cert", "approle"} {
		t.Run(method, func(t *testing.T) {
			env := newTestEnv(t) // no credential files exist
			c := map[string]func() *config.Config{"jwt": env.jwtConfig, "cert": env.certConfig, "approle": env.appRoleConfig}[method]()
			events := &recordingObserver{}
			var log bytes.Buffer
			b := openBackend(t, c, backend.Options{Requests: events, Auth: events, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			if b.Login.Method() != method {
				t.Errorf("Method() = %q, want %q", b.Login.Method(), method)
			}
			if _, err := b.Login.Check(); err == nil || !strings.Contains(err.Error(), env.dir) {
				t.Errorf("Check() error = %v, want it to name the missing file", err)
			}
			if n := env.dials.Load(); n != 0 || len(env.requests()) != 0 || events.String() != "" || log.Len() != 0 {
				t.Errorf("got %d connections, requests %v, events %q and log %q; want none", n, env.requests(), events, log.String())
			}
		})
	}
}

func TestRequestsMatchConfiguration(t *testing.T) {
	t.Run("jwt", func(t *testing.T) {
		env := newTestEnv(t)
		env.writeJWT(nil)
		events := &recordingObserver{}
		b := openBackend(t, env.jwtConfig(), backend.Options{Requests: events, Auth: events})
		if _, err := b.Login.Check(); err != nil {
			t.Errorf("Check: %v", err)
		}
		if disabled, err := b.Transit.ReadUpsertDisabled(t.Context()); err != nil || !disabled {
			t.Fatalf("ReadUpsertDisabled() = %v, %v; want true", disabled, err)
		}
		requests := env.requests()
		jwt, err := os.ReadFile(env.filePath("jwt"))
		if err != nil {
			t.Fatal(err)
		}
		if len(requests) != 2 || requests[0].path != "/v1/auth/jwt-kms/login" || requests[0].body["role"] != "kms-role" ||
			requests[0].body["jwt"] != string(jwt) ||
			requests[1].path != "/v1/transit/kms/config/keys" || requests[1].token != "hvs.one" || requests[1].hasClientCert {
			t.Errorf("unexpected requests: %+v", requests)
		}
		for _, s := range requests {
			if s.namespace != "team" {
				t.Errorf(`%s used namespace %q, want "team"`, s.path, s.namespace)
			}
		}
		if events.String() != "jwt_login ok, login ok, transit_disable_upsert_read ok" {
			t.Errorf("unexpected observer events: %q", events)
		}
	})
	t.Run("approle", func(t *testing.T) {
		env := newTestEnv(t)
		env.writeFile("secret-id", []byte("5ec2e7\n"), 0o600)
		events := &recordingObserver{}
		b := openBackend(t, env.appRoleConfig(), backend.Options{Requests: events, Auth: events})
		if _, err := b.Login.Check(); err != nil {
			t.Errorf("Check: %v", err)
		}
		if disabled, err := b.Transit.ReadUpsertDisabled(t.Context()); err != nil || !disabled {
			t.Fatalf("ReadUpsertDisabled() = %v, %v; want true", disabled, err)
		}
		requests := env.requests()
		if len(requests) != 2 || requests[0].path != "/v1/auth/approle-kms/login" || requests[0].body["role_id"] != "kms-role" ||
			requests[0].body["secret_id"] != "5ec2e7" ||
			requests[0].namespace != "root" || requests[1].namespace != "team" {
			t.Errorf("unexpected requests: %+v", requests)
		}
		if events.String() != "approle_login ok, login ok, transit_disable_upsert_read ok" {
			t.Errorf("unexpected observer events: %q", events)
		}
	})
	t.Run("cert", func(t *testing.T) {
		env := newTestEnv(t)
		client := env.ca.Issue(certtest.WithLifetime(24 * time.Hour))
		env.writeFile("tls.crt", client.CertPEM(), 0o644)
		env.writeFile("tls.key", client.KeyPEM(), 0o600)
		var log bytes.Buffer
		events := &recordingObserver{}
		b := openBackend(t, env.certConfig(), backend.Options{
			Requests: events,
			Auth:     events,
			Logger:   slog.New(slog.NewTextHandler(&log, nil)),
		})
		if _, err := b.Login.Check(); err != nil {
			t.Errorf("Check: %v", err)
		}
		if disabled, err := b.Transit.ReadUpsertDisabled(t.Context()); err != nil || !disabled {
			t.Fatalf("ReadUpsertDisabled() = %v, %v; want true", disabled, err)
		}
		requests := env.requests()
		if len(requests) != 2 || requests[0].path != "/v1/auth/cert-kms/login" || requests[0].body["name"] != "cert-role" ||
			!requests[0].hasClientCert ||
			requests[1].path != "/v1/transit/kms/config/keys" || requests[1].token != "hvs.one" || requests[1].hasClientCert {
			t.Errorf("unexpected requests: %+v", requests)
		}
		if events.String() != "cert_login ok, login ok, transit_disable_upsert_read ok" {
			t.Errorf("unexpected observer events: %q", events)
		}
	})
}

// A token is renewed, by auth.tokenRenewalIncrement (20m), only if its TTL exceeds
// auth.loginBeforeTokenExpiry (2m). Otherwise a login replaces it.
func TestRenewalUsesConfiguredWindowAndIncrement(t *testing.T) {
	const loginPath, renewPath = "/v1/auth/jwt-kms/login", "/v1/auth/token/renew-self"
	for lease, wantPath := range map[int]string{120: loginPath, 600: renewPath} {
		env := newTestEnv(t)
		env.lease = lease
		env.writeJWT(nil)
		b := openBackend(t, env.jwtConfig(), backend.Options{})
		for range 2 {
			if _, err := b.Session.Token(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if n := len(env.requests()); n != 1 {
			t.Fatalf("TTL %ds: sent %d requests before the refresh, want 1", lease, n)
		}
		if err := b.Session.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		got := env.requests()[1]
		if got.path != wantPath {
			t.Errorf("TTL %ds: refresh path = %q, want %q", lease, got.path, wantPath)
		}
		if wantPath == renewPath && got.body["increment"] != 1200.0 {
			t.Errorf("renewal increment = %v, want 1200", got.body["increment"])
		}
	}
}

// Errors name the configuration field and do not reveal the mount path or key name.
func TestOpenErrors(t *testing.T) {
	env := newTestEnv(t)
	env.writeFile("empty", nil, 0o644)
	for name, c := range map[string]struct {
		change func(*config.Config)
		code   string // problem code
	}{
		"missing CA file": {func(c *config.Config) { c.OpenBao.CACertFile = env.filePath("missing") }, files.Missing},
		"empty CA file":   {func(c *config.Config) { c.OpenBao.CACertFile = env.filePath("empty") }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			configuration := env.jwtConfig()
			c.change(configuration)
			b, err := backend.Open(configuration, backend.Options{})
			if !problem.HasCode(err, c.code) || b != nil || !strings.Contains(err.Error(), "openbao.caCertFile") {
				t.Fatalf("Open() = %v, %v; want an error with code %q that names openbao.caCertFile", b, err, c.code)
			}
			for _, secret := range []string{"cluster-key", "kms/", "/kms"} {
				if strings.Contains(err.Error(), secret) {
					t.Errorf("error %q leaks %q", err, secret)
				}
			}
		})
	}
}
