package framework

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/testutil/certtest"
)

// CA is a temporary ECDSA P-256 certificate authority. It writes its own certificate and all issued
// key pairs to one directory with mode 0600.
type CA struct {
	dir    string
	signer *certtest.CA

	// onceMu guards issued, the cache of issueOnce.
	onceMu sync.Mutex
	issued map[string]CertFiles
}

// CertFiles contains the paths of a PEM certificate and its PKCS #8 private key.
type CertFiles struct {
	CertFile string
	KeyFile  string
}

// CertRequest describes a certificate. The zero value is a client certificate with an empty
// subject.
type CertRequest struct {
	CommonName    string
	Organizations []string
	// Hosts lists DNS names and IP addresses. If set, the certificate also allows server
	// authentication.
	Hosts []string
	// Lifetime is the time until expiry and defaults to 24 hours. A negative value yields an
	// expired certificate.
	Lifetime time.Duration
	// Age, if set, is the time since the certificate became valid.
	Age time.Duration
}

// NewCA creates a CA in dir. The directory is created with mode 0700 if necessary.
func NewCA(dir string) (*CA, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("creating the CA's directory: %w", err)
	}
	ca := &CA{dir: dir, signer: certtest.NewCA(), issued: map[string]CertFiles{}}
	return ca, writeFile(ca.CertFile(), ca.signer.CertPEM())
}

// CertFile returns the path of the CA certificate.
func (ca *CA) CertFile() string { return filepath.Join(ca.dir, "ca.crt") }

// Pool returns a pool that contains only the CA certificate.
func (ca *CA) Pool() *x509.CertPool { return ca.signer.Pool() }

// Issue writes a new certificate and key to NAME.crt and NAME.key, replacing existing files.
func (ca *CA) Issue(name string, r CertRequest) (CertFiles, error) {
	pair := CertFiles{CertFile: filepath.Join(ca.dir, name+".crt"), KeyFile: filepath.Join(ca.dir, name+".key")}
	lifetime := cmp.Or(r.Lifetime, certtest.LeafLifetime)
	validity := certtest.WithLifetime(lifetime)
	if r.Age != 0 {
		validity = certtest.WithValidity(time.Now().Add(-r.Age), time.Now().Add(lifetime))
	}
	issued := ca.signer.Issue(certtest.WithSubject(r.CommonName, r.Organizations...), certtest.WithHosts(r.Hosts...), validity)
	if err := writeFile(pair.KeyFile, issued.KeyPEM()); err != nil {
		return CertFiles{}, err
	}
	return pair, writeFile(pair.CertFile, issued.CertPEM())
}

// issueOnce is like Issue, but returns the existing key pair on later calls with the same name.
func (ca *CA) issueOnce(name string, r CertRequest) (CertFiles, error) {
	ca.onceMu.Lock()
	defer ca.onceMu.Unlock()
	if pair, ok := ca.issued[name]; ok {
		return pair, nil
	}
	pair, err := ca.Issue(name, r)
	if err != nil {
		return CertFiles{}, err
	}
	ca.issued[name] = pair
	return pair, nil
}

// issueServerCert issues a serving certificate for loopback and any additional hosts.
func (ca *CA) issueServerCert(name string, hosts ...string) (CertFiles, error) {
	return ca.Issue(name, CertRequest{CommonName: name, Hosts: append([]string{"127.0.0.1", "::1", "localhost"}, hosts...)})
}

// writeFile atomically replaces a file with mode 0600, so that a server never reads partial
// content.
func writeFile(file string, content []byte) error {
	temporary := file + ".new"
	if err := os.WriteFile(temporary, content, 0o600); err != nil {
		return fmt.Errorf("writing %s: %w", filepath.Base(file), err)
	}
	if err := os.Rename(temporary, file); err != nil {
		return fmt.Errorf("replacing %s: %w", filepath.Base(file), err)
	}
	return nil
}
