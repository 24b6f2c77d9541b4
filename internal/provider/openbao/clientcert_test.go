package openbao

import (
	"context"
	"crypto"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/testutil/certtest"
	"github.com/baokms/baokms/internal/testutil/poll"
)

func newTestClientCertificate(ca *certtest.CA) ClientCertificate {
	c := ca.Issue().TLSCertificate()
	return ClientCertificate{pair: &c}
}

// No output format may reveal the key, even if the certificate is in an unexported struct field.
func TestClientCertificateIsRedacted(t *testing.T) {
	c := newTestClientCertificate(certtest.NewCA())
	encoded, err := json.Marshal(map[string]any{"c": c})
	if err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	slog.New(slog.NewJSONHandler(&log, nil)).Info("x", "c", c)
	for _, text := range []string{
		c.String(), fmt.Sprintf("%v", c), fmt.Sprintf("%+v", c), fmt.Sprintf("%#v", c), fmt.Sprintf("%x", c),
		string(encoded), log.String(),
	} {
		if !strings.Contains(text, redacted) || strings.Contains(text, "0x") || len(text) > 150 {
			t.Errorf("output = %q, want it redacted", text)
		}
	}
	for _, text := range []string{
		fmt.Sprintf("%+v", struct{ c ClientCertificate }{c}),
		fmt.Sprintf("%#v", struct{ c *ClientCertificate }{&c}),
	} {
		if strings.Contains(text, "PrivateKey:(") || strings.Contains(text, "Curve") || len(text) > 150 {
			t.Errorf("output of the enclosing struct = %q, want no key material", text)
		}
	}
}

func TestClientCertificateUsesDedicatedConnection(t *testing.T) {
	ca := certtest.NewCA()
	certificate := newTestClientCertificate(ca)
	var received []string
	remotes := map[string]int{}
	o := startServerWithTLS(t, ca, &tls.Config{Certificates: []tls.Certificate{issueServerCert(ca)}, ClientAuth: tls.RequestClientCert},
		func(w http.ResponseWriter, r *http.Request) {
			received = append(received, fmt.Sprintf("%s with %d", r.Header.Get("X-Vault-Token"), len(r.TLS.PeerCertificates)))
			remotes[r.RemoteAddr]++
			_, _ = io.WriteString(w, `{"auth":{"client_token":"t","lease_duration":60}}`)
		})
	observer := &recordingObserver{}
	o.Observer = observer
	c := newConn(t, o)
	for range 2 {
		if _, err := callEncrypt(t, c); err != nil {
			t.Fatal(err)
		}
		if err := c.Post(t.Context(), certLoginRequest(certificate), new(any)); err != nil {
			t.Fatalf("Post with a certificate: %v", err)
		}
		if err := c.Post(t.Context(), loginRequest(JWTLogin), new(any)); err != nil {
			t.Fatal(err)
		}
	}
	perRound := canaryToken + " with 0,  with 1,  with 0"
	if got := strings.Join(received, ", "); got != perRound+", "+perRound {
		t.Errorf("server received %q, want %q twice", got, perRound)
	}
	if len(remotes) != 5 {
		t.Errorf("used %d connections, want 5 (one per login and one for the first call): %v", len(remotes), remotes)
	}
	if got := strings.Join(observer.results, ","); strings.Count(got, "cert_login ok") != 2 {
		t.Errorf("observed %q, want two successful certificate logins", got)
	}
}

func certLoginRequest(c ClientCertificate) Request {
	r := loginRequest(CertLogin)
	r.Certificate = c
	return r
}

func TestClientCertificateFailures(t *testing.T) {
	ca := certtest.NewCA()
	certificate := newTestClientCertificate(ca)
	// This server requests the certificate and then resets the connection.
	broken := startTCPServer(t, func(raw net.Conn) {
		conn := tls.Server(raw, &tls.Config{Certificates: []tls.Certificate{issueServerCert(ca)}, ClientAuth: tls.RequestClientCert})
		_ = conn.Handshake()
		_, _ = conn.Read(make([]byte, 1))
		_ = raw.(*net.TCPConn).SetLinger(0)
	})
	o := Options{Addresses: []string{"https://" + broken.String()}, CAFile: writeCAFile(t, ca), ServerName: "bao.test", Timeout: poll.Timeout}
	err := newConn(t, o).Post(t.Context(), certLoginRequest(certificate), new(any))
	assertFault(t, err, fault.ConnectionFailed, "auth.cert.certificateFile")

	// Failures unrelated to the client certificate keep their usual messages.
	o.ServerName = "other.test"
	err = newConn(t, o).Post(t.Context(), certLoginRequest(certificate), new(any))
	assertFault(t, err, fault.TLSFailed, "openbao.tlsServerName")
	o.ServerName, o.CAFile = "bao.test", writeCAFile(t, certtest.NewCA())
	err = newConn(t, o).Post(t.Context(), certLoginRequest(certificate), new(any))
	assertFault(t, err, fault.TLSFailed, "openbao.caCertFile")
	o.Addresses = []string{"https://127.0.0.1:1"}
	err = newConn(t, o).Post(t.Context(), certLoginRequest(certificate), new(any))
	assertFault(t, err, fault.ConnectionFailed, "openbao.address")

	plain, err := New(Options{Addresses: []string{"http://127.0.0.1:1"}, Timeout: poll.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	err = plain.Post(t.Context(), certLoginRequest(certificate), new(any))
	assertFault(t, err, fault.LoginRejected, "openbao.address")

	// Context errors are passed through.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err = newConn(t, o).Post(ctx, certLoginRequest(certificate), new(any))
	assertFault(t, err, fault.Canceled)
}

// countingSigner counts the signatures of a client key.
type countingSigner struct {
	crypto.Signer
	count atomic.Int32
}

func (s *countingSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	s.count.Add(1)
	return s.Signer.Sign(random, digest, opts)
}

// A key may be slow, so only the first connection signs. A resumed session must not outlive the
// certificate's replacement.
func TestListenerCertificateSignsOnce(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		ca := certtest.NewCA()
		config := serverTLSConfig(ca)
		config.ClientAuth, config.ClientCAs, config.MaxVersion = tls.RequireAndVerifyClientCert, ca.Pool(), version
		o := startServerWithTLS(t, ca, config, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Connection", "close")
			_, _ = io.WriteString(w, r.TLS.PeerCertificates[0].Subject.CommonName)
		})
		var current atomic.Pointer[ClientCertificate]
		o.ClientCertificate = func() (ClientCertificate, error) { return *current.Load(), nil }
		c := newConn(t, o)
		for _, name := range []string{"first", "second"} {
			pair := ca.Issue(certtest.WithSubject(name))
			key := &countingSigner{Signer: pair.Key}
			current.Store(new(NewClientCertificate([][]byte{pair.Cert.Raw}, key)))
			for range 3 {
				if got, err := callEncrypt(t, c); err != nil || string(got) != name {
					t.Errorf("%s: the server saw %q, error %v; want %q", tls.VersionName(version), got, err, name)
				}
			}
			if n := key.count.Load(); n != 1 {
				t.Errorf("%s: the %s key signed %d times for three connections, want once", tls.VersionName(version), name, n)
			}
		}
	}
}

// In TLS 1.3, the listener's alert races with the reset that the unread request causes.
func TestListenerRefusalSurvivesReset(t *testing.T) {
	ca := certtest.NewCA()
	config := serverTLSConfig(ca)
	config.ClientAuth = tls.RequireAnyClientCert
	address := startTCPServer(t, func(raw net.Conn) {
		_ = tls.Server(raw, config).Handshake()
		_ = raw.(*net.TCPConn).SetLinger(0)
	})
	c := newConn(t, tlsOptions(t, ca, address.String()))
	for range 50 {
		_, err := c.Servers()[0].Call(t.Context(), c.Endpoint(Encrypt, http.MethodPost, "encrypt"), Secret{}, make([]byte, 64<<10))
		assertFault(t, err, fault.TLSFailed, "tls_require_and_verify_client_cert", "openbao.clientCertFile")
	}
}
