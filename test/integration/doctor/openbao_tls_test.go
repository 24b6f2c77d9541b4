package doctor

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/testutil/certtest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/conformance/interpose"
	"github.com/baokms/baokms/test/framework/testenv"
)

// startProxy routes the node's requests through a proxy whose certificate expires after lifetime.
func (node *testNode) startProxy(t *testing.T, lifetime time.Duration) {
	t.Helper()
	certificate, ca := issueServerCert(node.bao.ServerName(), lifetime)
	node.proxy = interpose.Start(t, node.bao, certificate)
	file := filepath.Join(node.files.Dir, "proxy-ca.crt")
	must.Succeed(t, os.WriteFile(file, ca, 0o600))
	node.configure(t, map[string]any{"openbao.address": node.proxy.Address(), "openbao.caCertFile": file})
}

// issueServerCert returns a server certificate that expires after lifetime, and its CA as PEM. Both
// became valid half a year ago.
func issueServerCert(name string, lifetime time.Duration) (tls.Certificate, []byte) {
	now := time.Now()
	notBefore := now.Add(-year / 2)
	ca := certtest.NewCA(certtest.WithValidity(notBefore, now.Add(year)))
	leaf := ca.Issue(certtest.WithHosts(name), certtest.WithValidity(notBefore, now.Add(lifetime)))
	return leaf.TLSCertificate(), ca.CertPEM()
}

// year is a certificate lifetime that causes no expiry warning.
const year = 365 * 24 * time.Hour

// A failed handshake fails openbao.tls, but openbao.reachable still passes.
func TestOpenBaoTLS(t *testing.T) {
	t.Parallel()
	shared := sharedOpenBao(t)
	other := testenv.CA(t)
	plain := listenLoopback(t)
	seen := messageSet{}
	go func() { // exits when the listener is closed
		_ = (&http.Server{ReadHeaderTimeout: time.Second}).Serve(plain)
	}()
	for _, c := range []struct {
		name       string
		fields     map[string]any
		mutate     func(t *testing.T, node *testNode)
		substrings []string
	}{
		{name: "untrusted CA", fields: map[string]any{"openbao.caCertFile": other.CertFile()}, substrings: []string{"openbao.caCertFile"}},
		{name: "wrong server name", fields: map[string]any{"openbao.tlsServerName": "elsewhere.stack.test"},
			substrings: []string{"openbao.tlsServerName"}},
		{name: "no TLS", fields: map[string]any{"openbao.address": "https://" + plain.Addr().String()},
			substrings: []string{"openbao.address"}},
		{name: "unsupported TLS version", mutate: func(t *testing.T, node *testNode) {
			certificate, ca := issueServerCert(node.bao.ServerName(), year)
			old := tls.NewListener(listenLoopback(t),
				&tls.Config{Certificates: []tls.Certificate{certificate}, MaxVersion: tls.VersionTLS11})
			go func() { // exits when the listener is closed
				_ = (&http.Server{ReadHeaderTimeout: time.Second, ErrorLog: log.New(io.Discard, "", 0)}).Serve(old)
			}()
			file := filepath.Join(node.files.Dir, "old-ca.crt")
			must.Succeed(t, os.WriteFile(file, ca, 0o600))
			node.configure(t, map[string]any{"openbao.address": "https://" + old.Addr().String(), "openbao.caCertFile": file})
		}, substrings: []string{"TLS 1.2"}},
		{name: "expired", mutate: func(t *testing.T, node *testNode) { node.startProxy(t, -time.Hour) }, substrings: []string{"expired"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := newNode(t, shared, nodeOptions{fields: c.fields})
			if c.mutate != nil {
				c.mutate(t, node)
			}
			r := runDoctor(t, node)
			assertCheck(t, r, "openbao.tls", report.Fail, "openbao_tls_failed", c.substrings...)
			seen.assertDistinct(t, r, "openbao.tls")
			assertFindings(t, r, "openbao.tls")
			assertPassed(t, r, "openbao.reachable", "auth.material")
			assertBlockedBy(t, r, "clock.skew", "openbao.tls")
			assertBlockedBy(t, r, "auth.login", "openbao.tls")
		})
	}
}

// Without a usable CA bundle, the OpenBao client cannot be created.
func TestUnusableCAFile(t *testing.T) {
	t.Parallel()
	shared := sharedOpenBao(t)
	caPEM, err := os.ReadFile(shared.CAFile())
	must.Succeed(t, err)
	for _, c := range []struct {
		name       string
		write      func(t *testing.T, path string)
		substrings []string
	}{
		{"missing", func(*testing.T, string) {}, []string{"openbao.caCertFile"}},
		{"world-writable", writeContent(string(caPEM), 0o666), []string{"openbao.caCertFile", "0666", "chmod 0644"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := newNode(t, shared, nodeOptions{})
			path := filepath.Join(node.files.Dir, "ca.pem")
			c.write(t, path)
			node.configure(t, map[string]any{"openbao.caCertFile": path})
			r := runDoctor(t, node)
			assertCheck(t, r, "openbao.tls", report.Fail, "ca_file_unusable", c.substrings...)
			assertFindings(t, r, "openbao.tls")
			for _, id := range []string{"openbao.reachable", "clock.skew", "auth.login"} {
				assertBlockedBy(t, r, id, "openbao.tls")
			}
			assertPassed(t, r, "auth.material")
		})
	}
}

// writeContent returns a function that writes text to a file with the given mode.
func writeContent(text string, mode os.FileMode) func(*testing.T, string) {
	return func(t *testing.T, path string) {
		t.Helper()
		must.Succeed(t, os.WriteFile(path, []byte(text), mode))
		must.Succeed(t, os.Chmod(path, mode)) // Override the umask.
	}
}
