package auth

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/testutil/certtest"
)

// issueClientCert returns a certificate for key that has serial number 2 and is valid for 48 hours,
// unless edit changes them.
func issueClientCert(ca *certtest.CA, key crypto.Signer, edit certtest.Option) *x509.Certificate {
	setSerial := func(c *x509.Certificate) { c.SerialNumber.SetInt64(2) }
	return ca.IssueForKey(key, certtest.WithSubject("canary-client"), certtest.WithLifetime(48*time.Hour), setSerial, edit).Cert
}

// newCanaryCA returns a CA whose name must not appear in errors.
func newCanaryCA() *certtest.CA { return certtest.NewCA(certtest.WithSubject("canary CA")) }

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func writeFile(t testing.TB, path string, content []byte, mode os.FileMode) string {
	t.Helper()
	if err := os.WriteFile(path, content, mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return path
}

// certFiles holds the paths of a client certificate and its key.
type certFiles struct{ certFile, keyFile string }

func newCertFiles(t testing.TB) certFiles {
	t.Helper()
	dir := t.TempDir()
	return certFiles{filepath.Join(dir, "client.crt"), filepath.Join(dir, "client.key")}
}

// writeNewCert issues a certificate, writes its chain and key, and returns it.
func (pair certFiles) writeNewCert(t testing.TB, ca *certtest.CA, edit func(*x509.Certificate)) *x509.Certificate {
	t.Helper()
	key := certtest.NewKey()
	cert := issueClientCert(ca, key, edit)
	writeFile(t, pair.certFile, certtest.EncodeCerts(cert, ca.Cert), 0o644)
	writeFile(t, pair.keyFile, certtest.EncodeKey(key), 0o600)
	return cert
}

func (pair certFiles) authConfig() config.CertAuth {
	return config.CertAuth{
		MountPath: "auth/canary-mount", Name: canaryRole,
		CertificateFile: pair.certFile, KeyFile: pair.keyFile,
	}
}

func newCertLogin(conn *openbao.Conn, c config.CertAuth) *Cert {
	return New(conn, config.Auth{Cert: &c}, nil).(*Cert)
}

func newJWTLogin(conn *openbao.Conn, c config.JWTAuth) Login {
	return New(conn, config.Auth{JWT: &c}, nil)
}
