// Package certs issues and renews certificates for the Managed TLS mode and validates user-provided
// certificates. Its inputs and outputs are Secret data. See docs/design/openbao-cluster.md.
//
// Clients keep a copy of ca.crt, so a CA is rotated in two phases: the next CA is published in
// ca.crt before it signs a certificate, and the previous CA remains there until it expires.
package certs

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"net"
	"slices"
	"time"
)

// Secret data keys. All values are PEM-encoded.
const (
	Cert = "tls.crt"
	Key  = "tls.key"
	CA   = "ca.crt"

	nextCert = "next.crt"
	nextKey  = "next.key"
	oldCert  = "old.crt"
)

const (
	caValidity      = 10 * 365 * 24 * time.Hour
	servingValidity = 90 * 24 * time.Hour
	// defaultRotationDelay is the time between publishing the next CA and signing with it.
	defaultRotationDelay = 30 * 24 * time.Hour
	// clockSkew backdates certificates for clients whose clocks are behind.
	clockSkew = 5 * time.Minute
)

var (
	errMissingKey       = errors.New("missing data key")
	errInvalidKeyPair   = errors.New("the certificate and private key are not a valid pair")
	errNoCertificate    = errors.New("no PEM certificate found")
	errHostnameMismatch = errors.New("the certificate is not valid for the name that nodes use to verify each other")
	errUnverified       = errors.New("the certificate cannot be verified with ca.crt")
	errExpiresSoon      = errors.New("the certificate is overdue for renewal")
)

// RotationRequest is an administrator's request to rotate the CA. The zero value requests nothing.
type RotationRequest struct {
	Requested bool
	// Delay is the time between publishing the next CA and signing with it.
	Delay time.Duration
}

// EnsureCA returns the desired data of the CA Secret: the signing CA and, during a rotation, the
// next or previous CA. It generates a CA if existing has none, and starts a rotation on request or
// after two thirds of the CA's lifetime. replaced reports that the next CA became the signing CA.
// An invalid existing key pair is an error.
func EnsureCA(existing map[string][]byte, rotation RotationRequest, now time.Time) (content map[string][]byte, replaced bool, err error) {
	if len(existing[Cert]) == 0 && len(existing[Key]) == 0 {
		cert, key, err := newCA(now)
		return map[string][]byte{Cert: cert, Key: key}, false, err
	}
	current, err := parseKeyPair(existing[Cert], existing[Key])
	if err != nil {
		return nil, false, fmt.Errorf("invalid CA: %w", err)
	}
	content = maps.Clone(existing)
	if old := parseCertificate(existing[oldCert]); old == nil || now.After(old.NotAfter) {
		delete(content, oldCert)
	}
	next := parseCertificate(existing[nextCert])
	if next == nil {
		renewBefore := current.NotAfter.Sub(current.NotBefore) / 3
		if !rotation.Requested && now.Before(current.NotAfter.Add(-renewBefore)) {
			return content, false, nil
		}
		if content[nextCert], content[nextKey], err = newCA(now); err != nil {
			return nil, false, err
		}
		next = parseCertificate(content[nextCert])
	}
	wait := defaultRotationDelay
	if rotation.Requested {
		wait = rotation.Delay
	}
	if now.Before(next.NotBefore.Add(clockSkew + wait)) {
		return content, false, nil
	}
	return map[string][]byte{Cert: content[nextCert], Key: content[nextKey], oldCert: content[Cert]}, true, nil
}

// NextCAPublishedAt returns when the next CA was added to ca.crt, or the zero time if no rotation
// is pending.
func NextCAPublishedAt(caSecret map[string][]byte) time.Time {
	next := parseCertificate(caSecret[nextCert])
	if next == nil {
		return time.Time{}
	}
	return next.NotBefore.Add(clockSkew)
}

// EnsureServing returns the desired data of the serving certificate's Secret. names must contain at
// least one DNS name or IP address. The existing certificate is reissued if its CA or names differ,
// less than a third of its lifetime remains, or it is not yet valid.
func EnsureServing(existing, caSecret map[string][]byte, names []string, now time.Time) (map[string][]byte, error) {
	bundle := JoinPEM(caSecret[Cert], caSecret[nextCert], caSecret[oldCert])
	signer, err := parseKeyPair(caSecret[Cert], caSecret[Key])
	if err != nil {
		return nil, fmt.Errorf("invalid CA: %w", err)
	}
	if leaf, err := parseKeyPair(existing[Cert], existing[Key]); err == nil && leaf.CheckSignatureFrom(signer) == nil &&
		now.After(leaf.NotBefore) && now.Before(leaf.NotAfter.Add(-servingValidity/3)) &&
		slices.Equal(subjectAltNames(leaf), normalizeNames(names)) {
		return map[string][]byte{Cert: existing[Cert], Key: existing[Key], CA: bundle}, nil
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: names[0]}, NotBefore: now.Add(-clockSkew), NotAfter: now.Add(servingValidity),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	signingKey, err := tls.X509KeyPair(caSecret[Cert], caSecret[Key])
	if err != nil {
		return nil, err
	}
	cert, key, err := issueCertificate(template, signer, signingKey.PrivateKey)
	return map[string][]byte{Cert: cert, Key: key, CA: bundle}, err
}

// JoinPEM concatenates PEM files. It adds a missing final newline, without which a parser would
// skip both adjacent blocks.
func JoinPEM(files ...[]byte) []byte {
	var joined []byte
	for _, file := range files {
		joined = append(joined, file...)
		if len(file) > 0 && !bytes.HasSuffix(file, []byte("\n")) {
			joined = append(joined, '\n')
		}
	}
	return joined
}

// ValidateServing checks that a Secret contains a certificate that is valid for name and chains to
// ca.crt. It returns the expiry time, or the zero time if the certificate is unusable. For a usable
// certificate that is about to expire, it returns both the expiry time and an error.
func ValidateServing(secret map[string][]byte, name string, now time.Time) (time.Time, error) {
	for _, entry := range []string{Cert, Key, CA} {
		if len(secret[entry]) == 0 {
			return time.Time{}, fmt.Errorf("%w %s", errMissingKey, entry)
		}
	}
	leaf, err := parseKeyPair(secret[Cert], secret[Key])
	if err != nil {
		return time.Time{}, err
	}
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	if !roots.AppendCertsFromPEM(secret[CA]) {
		return time.Time{}, fmt.Errorf("%w in %s", errNoCertificate, CA)
	}
	intermediates.AppendCertsFromPEM(secret[Cert])
	if err := leaf.VerifyHostname(name); err != nil {
		return time.Time{}, fmt.Errorf("%w (%s)", errHostnameMismatch, name)
	}
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now}); err != nil {
		return time.Time{}, fmt.Errorf("%w: %w", errUnverified, err)
	}
	if leaf.NotAfter.Sub(now) < min(leaf.NotAfter.Sub(leaf.NotBefore), servingValidity)/12 { // Issuers normally renew earlier than this.
		return leaf.NotAfter, fmt.Errorf("%w and expires at %s", errExpiresSoon, leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	return leaf.NotAfter, nil
}

// ValidateAdminCA returns an error if ca is not a PEM certificate or has expired, in which case
// administrators could not log in.
func ValidateAdminCA(ca []byte, now time.Time) error {
	switch cert := parseCertificate(ca); {
	case cert == nil:
		return errNoCertificate
	case now.After(cert.NotAfter):
		return fmt.Errorf("the certificate expired at %s", cert.NotAfter.UTC().Format(time.RFC3339))
	}
	return nil
}

func newCA(now time.Time) (cert, key []byte, err error) {
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "OpenBao CA " + now.UTC().Format(time.DateOnly)},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(caValidity),
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}
	return issueCertificate(template, nil, nil)
}

// issueCertificate generates a key and a certificate. A nil signer makes the certificate
// self-signed.
func issueCertificate(template, signer *x509.Certificate, signingKey any) (cert, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return nil, nil, err
	}
	if signer == nil {
		signer, signingKey = template, private
	}
	der, err := x509.CreateCertificate(rand.Reader, template, signer, private.Public(), signingKey)
	if err != nil {
		return nil, nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), err
}

// parseKeyPair returns the leaf certificate after checking that it matches key.
func parseKeyPair(cert, key []byte) (*x509.Certificate, error) {
	keyPair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, errInvalidKeyPair
	}
	return keyPair.Leaf, nil
}

func parseCertificate(cert []byte) *x509.Certificate {
	block, _ := pem.Decode(cert)
	if block == nil {
		return nil
	}
	parsed, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil
	}
	return parsed
}

func subjectAltNames(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return normalizeNames(names)
}

// normalizeNames returns names sorted and deduplicated, with IP addresses in canonical form.
func normalizeNames(names []string) []string {
	normalized := make([]string, len(names))
	for i, name := range names {
		normalized[i] = name
		if ip := net.ParseIP(name); ip != nil {
			normalized[i] = ip.String()
		}
	}
	slices.Sort(normalized)
	return slices.Compact(normalized)
}
