package auth

import (
	"cmp"
	"crypto/x509"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/expiry"
)

// ReadValidity returns the validity period of each configured certificate and JWT file, even if it
// has ended. It omits a file that it cannot parse, and uses neither a private key nor the network.
// Secret IDs and OAuth 2.0 client secrets do not reveal their expiry.
func ReadValidity(c *config.Config) (credentials []expiry.Credential) {
	add := func(credential expiry.Credential, ok bool) {
		if ok {
			credentials = append(credentials, credential)
		}
	}
	loginCertFile := ""
	switch a := c.Auth; {
	case a.Cert != nil:
		loginCertFile = a.Cert.CertificateFile
		add(newLoginPair(a.Cert, nil).readValidity())
	case a.JWT != nil && a.JWT.OAuth2 == nil:
		add(readJWTValidity(Files(a)[0]))
	}
	if file := c.OpenBao.ClientCertFile; file != "" && file != loginCertFile {
		add(newListenerPair(c.OpenBao, nil).readValidity())
	}
	return credentials
}

// readValidity returns the validity period of the certificate in the chain that expires first.
func (c keyPair) readValidity() (first expiry.Credential, ok bool) {
	content, err := c.files[0].readBytes(opCheckCert)
	if err != nil {
		return first, false
	}
	defer clear(content) // may contain the key
	chain, _, err := c.parseChain(content)
	if err != nil {
		return first, false
	}
	for _, der := range chain {
		if certificate, err := x509.ParseCertificate(der); err == nil && (!ok || certificate.NotAfter.Before(first.NotAfter)) {
			first, ok = expiry.Credential{Field: c.certField, NotBefore: certificate.NotBefore, NotAfter: certificate.NotAfter}, true
		}
	}
	return first, ok
}

// readJWTValidity returns the period from the claim iat, or else nbf, to the claim exp.
func readJWTValidity(f File) (credential expiry.Credential, ok bool) {
	token, err := f.readText(opReadJWT)
	if err != nil {
		return credential, false
	}
	parsed, err := jwt.ParseSigned(token, allowedAlgorithms)
	if err != nil {
		return credential, false
	}
	var claims jwt.Claims
	var projected struct {
		Cluster struct {
			Pod any `json:"pod"`
		} `json:"kubernetes.io"`
	}
	if parsed.UnsafeClaimsWithoutVerification(&claims, &projected) != nil || claims.Expiry == nil {
		return credential, false
	}
	credential = expiry.Credential{Field: f.Field, NotAfter: claims.Expiry.Time()}
	// The kubelet replaces a pod's token after 80% of its lifetime, so a warning would be a false alarm.
	if projected.Cluster.Pod == nil {
		credential.NotBefore = cmp.Or(claims.IssuedAt, claims.NotBefore).Time()
	}
	return credential, true
}
