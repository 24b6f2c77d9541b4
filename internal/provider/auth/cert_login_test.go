package auth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/testutil/certtest"
	"github.com/baokms/baokms/internal/testutil/poll"
)

// newUnreachableConn returns a Conn to a closed port, so any request fails with ConnectionFailed.
func newUnreachableConn(t *testing.T) *openbao.Conn {
	t.Helper()
	return newTLSConn(t, newCanaryCA(), "https://127.0.0.1:1")
}

func newTLSConn(t *testing.T, ca *certtest.CA, address string) *openbao.Conn {
	t.Helper()
	conn, err := openbao.New(openbao.Options{
		Addresses: []string{address}, ServerName: "bao.test", Timeout: poll.Timeout, Namespace: "team",
		CAFile: writeFile(t, filepath.Join(t.TempDir(), "ca"), ca.CertPEM(), 0o644),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

// recordedRequest is a request received by a fakeServer.
type recordedRequest struct {
	method, path, token, namespace string
	body                           map[string]any
	// certSerial is the serial number of the client certificate, or empty if there was none.
	certSerial string
	remote     string
}

func (r recordedRequest) String() string {
	return fmt.Sprintf("%s %s token=%q certificate=%q", r.method, r.path, r.token, r.certSerial)
}

// fakeServer is a fake OpenBao HTTPS server that records requests.
type fakeServer struct {
	mu       sync.Mutex
	received []recordedRequest
	respond  func(recordedRequest) (status int, body string)
}

func startTLSServer(
	t *testing.T, ca *certtest.CA, edit func(*tls.Config), respond func(recordedRequest) (int, string),
) (*fakeServer, *openbao.Conn) {
	t.Helper()
	fake := &fakeServer{respond: respond}
	server := httptest.NewUnstartedServer(fake)
	server.Listener = drainingListener{server.Listener}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{
		Certificates: []tls.Certificate{ca.Issue(certtest.WithHosts("bao.test")).TLSCertificate()},
		ClientAuth:   tls.RequestClientCert,
	}
	if edit != nil {
		edit(server.TLS)
	}
	server.StartTLS()
	t.Cleanup(server.Close)
	return fake, newTLSConn(t, ca, server.URL)
}

// drainingListener returns connections that drain their input before closing. Otherwise a TCP reset
// could arrive before the TLS alert that a test expects.
type drainingListener struct{ net.Listener }

func (l drainingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return drainingConn{conn.(*net.TCPConn)}, nil
}

type drainingConn struct{ *net.TCPConn }

func (c drainingConn) Close() error {
	if c.CloseWrite() == nil {
		_ = c.SetReadDeadline(time.Now().Add(time.Second))
		_, _ = io.Copy(io.Discard, c.TCPConn)
	}
	return c.TCPConn.Close()
}

func (fake *fakeServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	got := recordedRequest{
		method: r.Method, path: r.URL.Path, token: r.Header.Get("X-Vault-Token"), namespace: r.Header.Get("X-Vault-Namespace"),
		remote: r.RemoteAddr,
	}
	if raw, _ := io.ReadAll(r.Body); len(raw) > 0 {
		_ = json.Unmarshal(raw, &got.body)
	}
	if certs := r.TLS.PeerCertificates; len(certs) > 0 {
		got.certSerial = certs[0].SerialNumber.String()
	}
	fake.mu.Lock()
	fake.received = append(fake.received, got)
	status, body := fake.respond(got)
	fake.mu.Unlock()
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body)
}

func (fake *fakeServer) requests() []recordedRequest {
	fake.mu.Lock()
	defer fake.mu.Unlock()
	return append([]recordedRequest(nil), fake.received...)
}

func tokenResponse(token string, ttl int) (int, string) {
	return 200, fmt.Sprintf(`{"auth":{"client_token":%q,"lease_duration":%d,"renewable":true,"token_type":"service"}}`, token, ttl)
}

// readKeyMetadata sends a request like those of package transit.
func readKeyMetadata(t *testing.T, conn *openbao.Conn, token openbao.Secret) error {
	t.Helper()
	_, err := conn.Call(t.Context(), conn.Endpoint(openbao.MetadataRead, http.MethodGet, "transit/keys/k"), token, nil)
	return err
}

// Logins and renewals present the certificate that is currently on disk, on a dedicated connection.
// Transit requests never present it.
func TestCertLogin(t *testing.T) {
	ca := newCanaryCA()
	pair := newCertFiles(t)
	first := pair.writeNewCert(t, ca, nil)
	fake, conn := startTLSServer(t, ca, nil, func(r recordedRequest) (int, string) {
		switch {
		case strings.HasSuffix(r.path, "/login"):
			return tokenResponse("canary-"+r.certSerial, 3600)
		case strings.HasSuffix(r.path, "/renew-self"):
			return tokenResponse(r.token, 7200)
		}
		return 200, `{"data":{}}`
	})
	login := newCertLogin(conn, pair.authConfig())
	if err := readKeyMetadata(t, conn, openbao.NewSecret("canary")); err != nil {
		t.Fatal(err)
	}
	grant, err := login.Login(t.Context())
	if err != nil || grant.Token.Reveal() != "canary-"+first.SerialNumber.String() || grant.TTL != time.Hour || !grant.Renewable {
		t.Fatalf("Login() = token %v, TTL %v, error %v; want a renewable one-hour token", grant.Token.Reveal(), grant.TTL, err)
	}
	if err := readKeyMetadata(t, conn, grant.Token); err != nil {
		t.Fatal(err)
	}
	renewed, err := login.Renew(t.Context(), grant.Token, 90*time.Minute)
	if err != nil || renewed.TTL != 2*time.Hour || renewed.Token.Reveal() != grant.Token.Reveal() {
		t.Errorf("Renew() = TTL %v, error %v; want the same token with a TTL of 2h", renewed.TTL, err)
	}

	// After the files are rotated, the next login and renewal present the new certificate.
	pair.writeNewCert(t, ca, func(c *x509.Certificate) {
		c.SerialNumber.SetInt64(77)
	})
	if grant, err = login.Login(t.Context()); err != nil || grant.Token.Reveal() != "canary-77" {
		t.Errorf("Login did not use the new certificate, error = %v", err)
	}
	if _, err := login.Renew(t.Context(), grant.Token, 1500*time.Millisecond); err != nil {
		t.Error(err)
	}
	if err := readKeyMetadata(t, conn, grant.Token); err != nil {
		t.Fatal(err)
	}

	var got []string
	connections := map[string]string{}
	for _, r := range fake.requests() {
		got = append(got, r.String())
		if r.namespace != "team" {
			t.Errorf(`%v used namespace %q, want "team"`, r, r.namespace)
		}
		if known, ok := connections[r.remote]; r.certSerial != "" && ok {
			t.Errorf("%v used a connection that served %q", r, known)
		}
		connections[r.remote] = r.String()
		switch {
		case strings.HasSuffix(r.path, "/login") && (len(r.body) != 1 || r.body["name"] != canaryRole):
			t.Errorf("login body = %v, want only the role name", r.body)
		case strings.HasSuffix(r.path, "/renew-self") && r.certSerial == "2" && r.body["increment"] != 5400.0,
			strings.HasSuffix(r.path, "/renew-self") && r.certSerial == "77" && r.body["increment"] != 2.0:
			t.Errorf("unexpected increment in renewal body %v", r.body)
		}
	}
	const data = `GET /v1/transit/keys/k token=%q certificate=""`
	want := []string{
		fmt.Sprintf(data, "canary"),
		`POST /v1/auth/canary-mount/login token="" certificate="2"`,
		fmt.Sprintf(data, "canary-2"),
		`POST /v1/auth/token/renew-self token="canary-2" certificate="2"`,
		`POST /v1/auth/canary-mount/login token="" certificate="77"`,
		`POST /v1/auth/token/renew-self token="canary-77" certificate="77"`,
		fmt.Sprintf(data, "canary-77"),
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("OpenBao received\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestCertLoginWithoutRoleName(t *testing.T) {
	ca := newCanaryCA()
	pair := newCertFiles(t)
	pair.writeNewCert(t, ca, nil)
	fake, conn := startTLSServer(t, ca, nil, func(recordedRequest) (int, string) { return tokenResponse("canary", 60) })
	o := pair.authConfig()
	o.Name = ""
	if _, err := newCertLogin(conn, o).Login(t.Context()); err != nil {
		t.Fatal(err)
	}
	if received := fake.requests(); len(received) != 1 || len(received[0].body) != 0 {
		t.Errorf("requests = %v, want one login with an empty body", received)
	}
}

// Each rejection must produce an actionable error, whether it arrives as a TLS alert or an HTTP
// response.
func TestCertLoginRejections(t *testing.T) {
	ca, other := newCanaryCA(), newCanaryCA()
	rejectWith := func(status int, text string) func(recordedRequest) (int, string) {
		return func(recordedRequest) (int, string) { return status, `{"errors":["` + text + ` canary"]}` }
	}
	requireOtherCA := func(version uint16) func(*tls.Config) {
		return func(c *tls.Config) {
			c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, other.Pool()
			c.MinVersion, c.MaxVersion = version, version
		}
	}
	for name, c := range map[string]struct {
		edit    func(*tls.Config)
		respond func(recordedRequest) (int, string)
		cause   fault.Cause
	}{
		"not requested": {func(c *tls.Config) { c.ClientAuth = tls.NoClientCert }, rejectWith(400, "client certificate must be supplied"),
			fault.LoginRejected},
		"no role":         {nil, rejectWith(400, "invalid certificate or no client certificate supplied"), fault.LoginRejected},
		"denied":          {nil, rejectWith(403, "permission denied"), fault.LoginRejected},
		"missing mount":   {nil, rejectWith(404, "no handler for route"), fault.LoginRejected},
		"sealed":          {nil, rejectWith(503, "Vault is sealed"), fault.Sealed},
		"rate limit":      {nil, rejectWith(429, ""), fault.RateLimited},
		"unknown CA, 1.3": {requireOtherCA(tls.VersionTLS13), nil, fault.TLSFailed},
		"unknown CA, 1.2": {requireOtherCA(tls.VersionTLS12), nil, fault.TLSFailed},
		"custom verification": {func(c *tls.Config) {
			c.VerifyConnection = func(tls.ConnectionState) error { return errors.New("canary") }
		}, nil, fault.TLSFailed},
	} {
		t.Run(name, func(t *testing.T) {
			pair := newCertFiles(t)
			pair.writeNewCert(t, ca, nil)
			fake, conn := startTLSServer(t, ca, c.edit, c.respond)
			_, err := newCertLogin(conn, pair.authConfig()).Login(t.Context())
			assertFault(t, err, c.cause)
			assertMessage(t, "", err)
			if n := len(fake.requests()); (c.respond == nil) != (n == 0) {
				t.Errorf("%d requests reached OpenBao", n)
			}
			// Transit requests do not use the certificate, so their errors must not mention it.
			if err := readKeyMetadata(t, conn, openbao.NewSecret("canary")); strings.Contains(fmt.Sprint(err), "auth.cert") {
				t.Errorf("Transit error mentions auth.cert: %v", err)
			}
		})
	}
}

// The certificate is valid by the provider's clock but expired by OpenBao's.
func TestCertLoginWithServerClockSkew(t *testing.T) {
	ca := newCanaryCA()
	pair := newCertFiles(t)
	pair.writeNewCert(t, ca, nil)
	_, conn := startTLSServer(t, ca, func(c *tls.Config) {
		c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool()
		c.Time = func() time.Time { return time.Now().Add(72 * time.Hour) }
	}, nil)
	_, err := newCertLogin(conn, pair.authConfig()).Login(t.Context())
	assertFault(t, err, fault.TLSFailed, "(expired certificate)")
}

func TestCertLoginRequiresTLS(t *testing.T) {
	pair := newCertFiles(t)
	pair.writeNewCert(t, newCanaryCA(), nil)
	conn := startHTTPServer(t, func(http.ResponseWriter, *http.Request) { t.Error("unexpected request over plain HTTP") })
	_, err := newCertLogin(conn, pair.authConfig()).Login(t.Context())
	assertFault(t, err, fault.LoginRejected, "openbao.address")
}

func TestCertLoginHonorsCancellation(t *testing.T) {
	ca := newCanaryCA()
	pair := newCertFiles(t)
	pair.writeNewCert(t, ca, nil)
	_, conn := startTLSServer(t, ca, nil, func(recordedRequest) (int, string) { return tokenResponse("canary", 60) })
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := newCertLogin(conn, pair.authConfig()).Login(ctx)
	assertFault(t, err, fault.Canceled)
}

func TestSessionRecoversAfterCertificateRotation(t *testing.T) {
	ca := newCanaryCA()
	pair := newCertFiles(t)
	pair.writeNewCert(t, ca, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Second) })
	fake, conn := startTLSServer(t, ca, nil, func(r recordedRequest) (int, string) { return tokenResponse("canary-"+r.certSerial, 3600) })
	s := NewSession(Options{Login: newCertLogin(conn, pair.authConfig()), Window: time.Minute, LoginTimeout: poll.Timeout})
	t.Cleanup(s.Close)
	_, err := s.Token(t.Context())
	assertFault(t, err, fault.LoginRejected, fieldCert)
	pair.writeNewCert(t, ca, nil)
	poll.UntilSuccess(t, "a login with the new certificate", func() error {
		_, err := s.Token(t.Context())
		return err
	})
	assertToken(t, s, "canary-2")
	if n := len(fake.requests()); n != 1 {
		t.Errorf("%d logins reached OpenBao, want 1", n)
	}
}
