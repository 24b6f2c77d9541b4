// Package certtest generates X.509 certificates for tests.
//
// It performs no I/O and does not depend on package testing, so test harnesses and TestMain can use
// it too. Like net/http/httptest, it panics instead of returning errors. Generation fails only if
// the caller supplies an invalid template or an unsupported key.
package certtest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
)

const (
	// CALifetime is the default time from the creation of a CA to its expiry.
	CALifetime = 365 * 24 * time.Hour
	// LeafLifetime is the default time from the creation of a leaf certificate to its expiry.
	LeafLifetime = 24 * time.Hour

	// backdate is subtracted from NotBefore to tolerate clock skew.
	backdate = time.Hour
)

// Option modifies a certificate template before it is signed. Options are applied in order, and nil
// options are ignored.
type Option func(*x509.Certificate)

// WithSubject sets the subject's common name and organizations.
func WithSubject(commonName string, organizations ...string) Option {
	return func(c *x509.Certificate) {
		c.Subject = pkix.Name{CommonName: commonName, Organization: organizations}
	}
}

// WithHosts adds DNS names or IP addresses and allows server authentication. It has no effect if
// hosts is empty.
func WithHosts(hosts ...string) Option {
	return func(c *x509.Certificate) {
		for _, host := range hosts {
			if ip := net.ParseIP(host); ip != nil {
				c.IPAddresses = append(c.IPAddresses, ip)
			} else {
				c.DNSNames = append(c.DNSNames, host)
			}
		}
		if len(hosts) > 0 {
			c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		}
	}
}

// WithLifetime sets the expiry relative to now. A negative lifetime yields an expired certificate.
func WithLifetime(lifetime time.Duration) Option {
	now := time.Now()
	return WithValidity(now.Add(min(0, lifetime)-backdate), now.Add(lifetime))
}

// WithValidity sets the validity period. Certificates store it with one-second resolution.
func WithValidity(notBefore, notAfter time.Time) Option {
	return func(c *x509.Certificate) { c.NotBefore, c.NotAfter = notBefore, notAfter }
}

// KeyPair is a certificate and its private key.
type KeyPair struct {
	Cert *x509.Certificate
	Key  crypto.Signer
}

// CertPEM returns the certificate in PEM format.
func (p KeyPair) CertPEM() []byte { return EncodeCerts(p.Cert) }

// KeyPEM returns the private key in PKCS #8 PEM format.
func (p KeyPair) KeyPEM() []byte { return EncodeKey(p.Key) }

// TLSCertificate returns the pair for use in a tls.Config, without intermediate certificates.
func (p KeyPair) TLSCertificate() tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{p.Cert.Raw}, PrivateKey: p.Key, Leaf: p.Cert}
}

// CA is a certificate authority. It is safe for concurrent use.
type CA struct{ KeyPair }

// NewCA returns a self-signed CA.
func NewCA(options ...Option) *CA {
	template, key := newCATemplate("test CA"), NewKey()
	return &CA{signTemplate(template, key, KeyPair{Cert: template, Key: key}, options)}
}

// NewIntermediate returns a CA that is signed by ca.
func (ca *CA) NewIntermediate(options ...Option) *CA {
	return &CA{signTemplate(newCATemplate("test intermediate CA"), NewKey(), ca.KeyPair, options)}
}

// Issue returns a client certificate with a new key. Use [WithHosts] for a server certificate.
func (ca *CA) Issue(options ...Option) KeyPair { return ca.IssueForKey(NewKey(), options...) }

// IssueForKey is like [CA.Issue], but certifies an existing key.
func (ca *CA) IssueForKey(key crypto.Signer, options ...Option) KeyPair {
	template := newTemplate("test", LeafLifetime)
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return signTemplate(template, key, ca.KeyPair, options)
}

// Pool returns a new pool that contains only the CA's certificate.
func (ca *CA) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(ca.Cert)
	return pool
}

// NewKey returns a new ECDSA P-256 key.
func NewKey() *ecdsa.PrivateKey { return must.Value(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

// EncodeCerts returns the certificates as a PEM bundle, in the given order.
func EncodeCerts(certs ...*x509.Certificate) []byte {
	var bundle []byte
	for _, cert := range certs {
		bundle = append(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return bundle
}

// EncodeKey returns key in PKCS #8 PEM format.
func EncodeKey(key crypto.PrivateKey) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must.Value(x509.MarshalPKCS8PrivateKey(key))})
}

func newTemplate(commonName string, lifetime time.Duration) *x509.Certificate {
	serial := must.Value(rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120)))
	template := &x509.Certificate{
		SerialNumber: serial,
		// OpenBao binds tokens to the subject key ID, which crypto/x509 generates only for CAs.
		SubjectKeyId: serial.Bytes(),
		Subject:      pkix.Name{CommonName: commonName},
		KeyUsage:     x509.KeyUsageDigitalSignature,
	}
	WithLifetime(lifetime)(template)
	return template
}

func newCATemplate(commonName string) *x509.Certificate {
	template := newTemplate(commonName, CALifetime)
	template.IsCA, template.BasicConstraintsValid = true, true
	template.KeyUsage |= x509.KeyUsageCertSign
	return template
}

func signTemplate(template *x509.Certificate, key crypto.Signer, issuer KeyPair, options []Option) KeyPair {
	for _, option := range options {
		if option != nil {
			option(template)
		}
	}
	der := must.Value(x509.CreateCertificate(rand.Reader, template, issuer.Cert, key.Public(), issuer.Key))
	return KeyPair{Cert: must.Value(x509.ParseCertificate(der)), Key: key}
}
