package backend_test

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/certtest"
)

// recordedRequest is a request received by the fake server.
type recordedRequest struct {
	path, token, namespace string
	body                   map[string]any
	hasClientCert          bool
}

// testEnv is a fake OpenBao HTTPS server and a directory for credential files.
type testEnv struct {
	t       *testing.T
	dir     string
	ca      *certtest.CA
	address string
	dials   atomic.Int32
	// lease is the token TTL in seconds. Set it before the first request.
	lease int

	mu       sync.Mutex
	received []recordedRequest
}

func newTestEnv(t *testing.T) *testEnv {
	t.Helper()
	env := &testEnv{t: t, dir: t.TempDir(), ca: certtest.NewCA(), lease: 3600}
	server := httptest.NewUnstartedServer(env)
	server.TLS = &tls.Config{
		Certificates: []tls.Certificate{env.ca.Issue(certtest.WithHosts("bao.test")).TLSCertificate()},
		ClientAuth:   tls.RequestClientCert,
	}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateNew {
			env.dials.Add(1)
		}
	}
	server.StartTLS()
	t.Cleanup(server.Close)
	env.address = server.URL
	env.writeFile("ca.pem", env.ca.CertPEM(), 0o644)
	return env
}

func (env *testEnv) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	s := recordedRequest{
		path:          r.URL.Path,
		token:         r.Header.Get("X-Vault-Token"),
		namespace:     r.Header.Get("X-Vault-Namespace"),
		hasClientCert: len(r.TLS.PeerCertificates) > 0,
	}
	_ = json.NewDecoder(r.Body).Decode(&s.body)
	env.mu.Lock()
	env.received = append(env.received, s)
	env.mu.Unlock()
	response := map[string]any{"data": map[string]any{"disable_upsert": true}}
	if strings.HasSuffix(s.path, "/login") || strings.HasSuffix(s.path, "/renew-self") {
		response = map[string]any{"auth": map[string]any{"client_token": "hvs.one", "lease_duration": env.lease, "renewable": true}}
	}
	_ = json.NewEncoder(out).Encode(response)
}

// requests returns the requests received so far.
func (env *testEnv) requests() []recordedRequest {
	env.mu.Lock()
	defer env.mu.Unlock()
	return append([]recordedRequest(nil), env.received...)
}

func (env *testEnv) filePath(name string) string { return filepath.Join(env.dir, name) }

func (env *testEnv) writeFile(name string, content []byte, mode os.FileMode) {
	env.t.Helper()
	if err := os.WriteFile(env.filePath(name), content, mode); err != nil {
		env.t.Fatal(err)
	}
}

// writeJWT writes a valid JWT file. The given claims override the defaults.
func (env *testEnv) writeJWT(claims map[string]any) {
	env.t.Helper()
	all := map[string]any{"exp": time.Now().Add(time.Hour).Unix(), "iss": "issuer", "aud": "audience", "sub": "subject"}
	for name, value := range claims {
		all[name] = value
	}
	body, err := json.Marshal(all)
	if err != nil {
		env.t.Fatal(err)
	}
	enc := base64.RawURLEncoding.EncodeToString
	env.writeFile("jwt", []byte(enc([]byte(`{"alg":"ES256"}`))+"."+enc(body)+"."+enc([]byte("x"))), 0o600)
}

// parseConfig returns a configuration for the fake server, with auth appended to the auth section.
func (env *testEnv) parseConfig(auth string) *config.Config {
	env.t.Helper()
	text := `
configVersion: v1alpha1
server: {socketGroup: "0"}
openbao: {address: "` + env.address + `", caCertFile: "` + env.filePath("ca.pem") + `",
  tlsServerName: bao.test, instanceId: bao-a, namespace: team, timeout: 1m}
transit:
  mountPath: transit/kms
  keyName: cluster-key
  keyIdScope: {providerName: bao-kms, clusterId: cluster-a, transitMountId: mount-a, keyLineageId: lineage-a}
auth:
  loginBeforeTokenExpiry: 2m
  tokenRenewalIncrement: 20m
` + auth
	c, err := config.Parse([]byte(text))
	if err != nil {
		env.t.Fatal(err)
	}
	return c
}

func (env *testEnv) jwtConfig() *config.Config {
	env.t.Helper()
	return env.parseConfig(`
  jwt: {mountPath: auth/jwt-kms, role: kms-role, jwtFile: "` + env.filePath("jwt") + `", minRemainingTtl: 10m, clockSkewLeeway: 20s,
    expectedIssuer: issuer, expectedAudience: audience, expectedSubject: subject}
`)
}

func (env *testEnv) certConfig() *config.Config {
	env.t.Helper()
	return env.parseConfig(`
  method: cert
  cert: {mountPath: auth/cert-kms, name: cert-role, certificateFile: "` + env.filePath("tls.crt") + `",
    keyFile: "` + env.filePath("tls.key") + `"}
`)
}

func (env *testEnv) appRoleConfig() *config.Config {
	env.t.Helper()
	return env.parseConfig(`
  method: approle
  namespace: root
  approle: {mountPath: auth/approle-kms, roleId: kms-role, secretIdFile: "` + env.filePath("secret-id") + `"}
`)
}
