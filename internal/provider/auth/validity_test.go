package auth

import (
	"encoding/base64"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/expiry"
	"github.com/baokms/baokms/internal/testutil/certtest"
)

func TestReadValidity(t *testing.T) {
	dir := t.TempDir()
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	certFile := func(name string, issuerEnd int64) string {
		ca := certtest.NewCA().NewIntermediate(certtest.WithValidity(at(10), at(issuerEnd)))
		leaf := ca.Issue(certtest.WithValidity(at(100), at(400)))
		return writeFile(t, filepath.Join(dir, name), certtest.EncodeCerts(leaf.Cert, ca.Cert), 0o644)
	}
	leafFirst, issuerFirst := certFile("leaf-first", 500), certFile("issuer-first", 300)
	// No key file exists, because the validity must not depend on it.
	cert := func(file string) config.Auth {
		return config.Auth{Cert: &config.CertAuth{CertificateFile: file, KeyFile: "/missing"}}
	}
	token := func(claims string) config.Auth {
		encode := func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) }
		content := encode(`{"alg":"ES256"}`) + "." + encode(claims) + "." + encode("signature")
		return config.Auth{JWT: &config.JWTAuth{JWTFile: writeFile(t, filepath.Join(t.TempDir(), "jwt"), []byte(content), 0o600)}}
	}
	period := func(field string, notBefore, notAfter int64) expiry.Credential {
		return expiry.Credential{Field: field, NotBefore: at(notBefore), NotAfter: at(notAfter)}
	}
	type credentials = []expiry.Credential
	withoutStart := credentials{{Field: fieldJWT, NotAfter: at(400)}}
	for name, c := range map[string]struct {
		auth     config.Auth
		listener string
		want     credentials
	}{
		"leaf expires first":   {cert(leafFirst), "", credentials{period(fieldCert, 100, 400)}},
		"issuer expires first": {cert(issuerFirst), "", credentials{period(fieldCert, 10, 300)}},
		"one file for both":    {cert(leafFirst), leafFirst, credentials{period(fieldCert, 100, 400)}},
		"two certificates":     {cert(leafFirst), issuerFirst, credentials{period(fieldCert, 100, 400), period(fieldListenerCert, 10, 300)}},
		"missing file":         {cert("/missing.crt"), "", nil},
		"JWT with iat":         {token(`{"iat":100,"nbf":50,"exp":400}`), "", credentials{period(fieldJWT, 100, 400)}},
		"JWT with nbf":         {token(`{"nbf":50,"exp":400}`), "", credentials{period(fieldJWT, 50, 400)}},
		"JWT with only exp":    {token(`{"exp":400}`), "", withoutStart},
		"JWT without exp":      {token(`{"iat":100}`), "", nil},
		"token of a pod":       {token(`{"iat":100,"exp":400,"kubernetes.io":{"pod":{"name":"p"}}}`), "", withoutStart},
		"token without a pod":  {token(`{"iat":100,"exp":400,"kubernetes.io":{}}`), "", credentials{period(fieldJWT, 100, 400)}},
		"OAuth 2.0":            {config.Auth{JWT: &config.JWTAuth{OAuth2: new(config.OAuth2)}}, "", nil},
		"AppRole":              {config.Auth{AppRole: new(config.AppRoleAuth)}, leafFirst, credentials{period(fieldListenerCert, 100, 400)}},
	} {
		got := ReadValidity(&config.Config{Auth: c.auth, OpenBao: config.OpenBao{ClientCertFile: c.listener, ClientKeyFile: "/missing"}})
		if !slices.EqualFunc(got, c.want, func(a, b expiry.Credential) bool {
			return a.Field == b.Field && a.NotBefore.Equal(b.NotBefore) && a.NotAfter.Equal(b.NotAfter)
		}) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
