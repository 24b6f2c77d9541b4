package certs

import (
	"crypto/x509"
	"encoding/pem"
	"time"
)

// ServingExpiry returns when the certificate in a TLS Secret expires, and when the first CA in its
// longest-lasting chain expires. Unrelated CAs in ca.crt are ignored. An unknown time is zero.
func ServingExpiry(secret map[string][]byte, now time.Time) (leafExpiry, caExpiry time.Time) {
	leaf := parseCertificate(secret[Cert])
	if leaf == nil {
		return time.Time{}, time.Time{}
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: now}
	options.Roots.AppendCertsFromPEM(secret[CA])
	options.Intermediates.AppendCertsFromPEM(secret[Cert])
	chains, err := leaf.Verify(options)
	if err != nil { // Keep reporting a CA after it has expired.
		return leaf.NotAfter, LatestExpiry(secret[CA])
	}
	for _, chain := range chains {
		var earliest time.Time
		for _, issuer := range chain[1:] {
			if earliest.IsZero() || issuer.NotAfter.Before(earliest) {
				earliest = issuer.NotAfter
			}
		}
		if earliest.After(caExpiry) {
			caExpiry = earliest
		}
	}
	return leaf.NotAfter, caExpiry
}

// NextCAExpiry returns when the next CA expires, or the zero time if no rotation is pending.
func NextCAExpiry(caSecret map[string][]byte) time.Time { return LatestExpiry(caSecret[nextCert]) }

// LatestExpiry returns when the last certificate in a PEM bundle expires, or the zero time if the
// bundle has none.
func LatestExpiry(bundle []byte) time.Time {
	var latest time.Time
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && cert.NotAfter.After(latest) {
			latest = cert.NotAfter
		}
	}
	return latest
}
