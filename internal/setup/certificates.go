package setup

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

const (
	day         = 24 * time.Hour
	maxCertDays = 3650
	// caLifetime exceeds the life of a cluster, because init does not renew the CA.
	caLifetime = 50 * 365 * day
	// clockSkew backdates certificates, in case OpenBao's clock or a node's clock is behind.
	clockSkew = time.Hour
)

// keyPair is a certificate and its private key.
type keyPair struct {
	cert   *x509.Certificate
	key    crypto.Signer
	keyPEM []byte
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func (p *keyPair) certPEM() []byte { return encodeCertificate(p.cert.Raw) }

func parseKeyPair(certPEM, keyPEM []byte) (*keyPair, error) {
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	return newKeyPair(pair.Leaf, pair.PrivateKey.(crypto.Signer))
}

func newKeyPair(cert *x509.Certificate, key crypto.Signer) (*keyPair, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return &keyPair{cert, key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})}, err
}

// issueCertificate signs template. It generates a key if key is nil, and self-signs if issuer is nil.
func issueCertificate(template *x509.Certificate, key crypto.Signer, issuer *keyPair) (pair *keyPair, err error) {
	if key == nil {
		if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
			return nil, err
		}
	}
	if issuer == nil {
		issuer = &keyPair{cert: template, key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.cert, key.Public(), issuer.key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return newKeyPair(cert, key)
}

// ensureCertificates returns the files of the client CA and of each node's certificate.
func (o *Options) ensureCertificates(dir *directory, now time.Time) ([]file, error) {
	ca, err := ensureClientCA(dir, now)
	if err != nil {
		return nil, err
	}
	files := []file{
		// The key file includes the certificate, so that a single write creates the CA.
		{clientCAKeyFile, 0o600, "secret; back it up and keep it off the nodes", slices.Concat(ca.keyPEM, ca.certPEM())},
		{clientCAFile, 0o644, "", ca.certPEM()},
	}
	for _, node := range o.Nodes {
		pair, err := o.ensureNodeCertificate(dir, node, ca, now)
		if err != nil {
			return nil, fmt.Errorf("issuing the certificate of %s: %w", node, err)
		}
		certPEM := pair.certPEM()
		if o.CertKeyFile == "" {
			certPEM = append(certPEM, pair.keyPEM...)
		}
		files = append(files,
			file{credentialFile(node, keyFile), 0o600, "", pair.keyPEM},
			file{credentialFile(node, certFile), 0o600, "", certPEM})
	}
	return files, nil
}

func ensureClientCA(dir *directory, now time.Time) (*keyPair, error) {
	if !dir.has(clientCAFile) && !dir.has(clientCAKeyFile) {
		return issueCertificate(&x509.Certificate{
			Subject:   pkix.Name{CommonName: "bao-kms-provider client CA"},
			NotBefore: now.Add(-clockSkew), NotAfter: now.Add(caLifetime),
			IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		}, nil, nil)
	}
	keyPEM := dir.files[clientCAKeyFile]
	ca, err := parseKeyPair(dir.keepExisting(clientCAFile, keyPEM), keyPEM)
	if err != nil {
		return nil, newFlagError("dir", "has no valid "+clientCAKeyFile+" for its client CA",
			"restore private/ from your backup, or replace the CA as described in "+docsURL+"install/credentials.md")
	}
	return ca, nil
}

// ensureNodeCertificate keeps a certificate for the first half of its lifetime. Renewal keeps the
// key, so that a running provider never reads a mismatched pair of files.
func (o *Options) ensureNodeCertificate(dir *directory, node string, ca *keyPair, now time.Time) (*keyPair, error) {
	lifetime := time.Duration(o.CertDays) * day
	var key crypto.Signer
	current, err := parseKeyPair(dir.files[credentialFile(node, certFile)], dir.files[credentialFile(node, keyFile)])
	if err == nil && current.cert.CheckSignatureFrom(ca.cert) == nil && current.cert.Subject.CommonName == node {
		if remaining := current.cert.NotAfter.Sub(now); remaining > lifetime/2 && remaining <= lifetime+clockSkew {
			return current, nil
		}
		key = current.key
	}
	return issueCertificate(&x509.Certificate{
		Subject:   pkix.Name{CommonName: node},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(lifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, key, ca)
}

// readServerCA returns the certificates in the --ca file, without any surrounding text.
func (p flagProblems) readServerCA(path string) (certificates []byte) {
	const fix = "use a PEM file with only the CA certificates that verify OpenBao's server certificate"
	content, text := readInput(path)
	if text != "" {
		p.add("ca", "refers to a file that "+text, fix)
	}
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			p.add("ca", "contains a private key or an invalid certificate", fix)
		}
		certificates = append(certificates, encodeCertificate(block.Bytes)...)
	}
	if certificates == nil {
		p.add("ca", "contains no certificate", fix)
	}
	return certificates
}
