package auth

import (
	"bytes"
	"crypto"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/testutil/certtest"
)

// separateFiles validates content as if it came from a certificate file and a key file.
var separateFiles = newKeyPair(fieldCert, "/client.crt", fieldKey, "/client.key", nil)

func TestCertificateValidityPeriod(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	day := 24 * time.Hour
	for name, c := range map[string]struct {
		notBefore, notAfter time.Duration
		valid               bool
	}{
		"valid from now":         {0, 2 * day, true},
		"valid in one second":    {time.Second, 2 * day, false},
		"expires in one second":  {-day, time.Second, true},
		"expires now":            {-day, 0, true},
		"expired one second ago": {-day, -time.Second, false},
	} {
		cert := &x509.Certificate{
			NotBefore: now.Add(c.notBefore), NotAfter: now.Add(c.notAfter), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}
		err := separateFiles.checkCertificate(cert, now)
		if c.valid {
			if err != nil {
				t.Errorf("%s: unexpected error: %v", name, err)
			}
			continue
		}
		assertMessage(t, name, err)
		assertFault(t, err, fault.LoginRejected, fieldCert)
	}
}

func TestCertificateUsage(t *testing.T) {
	for name, c := range map[string]struct {
		usage   []x509.ExtKeyUsage
		unknown []asn1.ObjectIdentifier
		ok      bool
	}{
		"client":            {[]x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, nil, true},
		"server and client": {[]x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}, nil, true},
		"any":               {[]x509.ExtKeyUsage{x509.ExtKeyUsageAny}, nil, true},
		"unrestricted":      {nil, nil, true},
		"server":            {[]x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, nil, false},
		"custom usage":      {nil, []asn1.ObjectIdentifier{{1, 2, 3}}, false},
	} {
		cert := &x509.Certificate{
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
			ExtKeyUsage: c.usage, UnknownExtKeyUsage: c.unknown,
		}
		err := separateFiles.checkCertificate(cert, time.Now())
		if c.ok && err != nil {
			t.Errorf("%s: unexpected error: %v", name, err)
		} else if !c.ok {
			assertFault(t, err, fault.LoginRejected, "clientAuth")
		}
	}
}

func TestPrivateKeyFormats(t *testing.T) {
	ca := newCanaryCA()
	pair := newCertFiles(t)
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	ec := certtest.NewKey()
	sec1, err := x509.MarshalECPrivateKey(ec)
	if err != nil {
		t.Fatal(err)
	}
	_, ed, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		key  crypto.Signer
		file []byte
	}{
		"RSA in PKCS#8":      {rsaKey, certtest.EncodeKey(rsaKey)},
		"RSA in PKCS#1":      {rsaKey, encodePEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey))},
		"ECDSA in PKCS#8":    {ec, certtest.EncodeKey(ec)},
		"ECDSA in SEC 1":     {ec, encodePEM("EC PRIVATE KEY", sec1)},
		"ECDSA from OpenSSL": {ec, append(encodePEM("EC PARAMETERS", []byte{6, 0}), encodePEM("EC PRIVATE KEY", sec1)...)},
		"Ed25519 in PKCS#8":  {ed, certtest.EncodeKey(ed)},
		"surrounding text":   {ec, []byte("canary\n" + string(certtest.EncodeKey(ec)) + "canary\n")},
	} {
		cert := issueClientCert(ca, c.key, nil)
		writeFile(t, pair.certFile, certtest.EncodeCerts(cert), 0o644)
		writeFile(t, pair.keyFile, c.file, 0o640)
		certificate, credential, err := newCertLogin(nil, pair.authConfig()).loadCertificate(time.Now())
		if err != nil || credential.CommonName != cert.Subject.CommonName {
			t.Errorf("%s: common name = %q, error = %v; want the certificate's", name, credential.CommonName, err)
		}
		printed := fmt.Sprintf("%[1]v %+[1]v %#[1]v %[1]s %[1]d", certificate)
		if printed != strings.TrimSpace(strings.Repeat("[redacted] ", 5)) {
			t.Errorf("%s prints as %q", name, printed)
		}
	}
}

// Each error names the field or file and the remedy, and reveals no file content. No request is
// sent.
func TestCertLoginRejectsInvalidFiles(t *testing.T) {
	ca := newCanaryCA()
	key := certtest.NewKey()
	cert := issueClientCert(ca, key, nil)
	validCert, validKey := certtest.EncodeCerts(cert, ca.Cert), certtest.EncodeKey(key)
	x25519Key, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	legacyEncryptedKey := pem.EncodeToMemory(&pem.Block{
		Type:    "RSA PRIVATE KEY",
		Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-128-CBC,canary"},
		Bytes:   []byte("canary"),
	})
	expired := issueClientCert(ca, key, certtest.WithLifetime(-time.Minute))
	serverOnly := issueClientCert(ca, key, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })
	malformedCert := encodePEM("CERTIFICATE", []byte("canary"))
	conn := newUnreachableConn(t)
	for name, c := range map[string]struct {
		cert, key         []byte
		certMode, keyMode os.FileMode
		want              []string // substrings of an error from package files; nil to use the golden file
	}{
		"certificate missing":            {nil, validKey, 0, 0o600, []string{fieldCert, "client.crt"}},
		"key missing":                    {validCert, nil, 0o644, 0, []string{fieldKey, "client.key"}},
		"certificate writable by others": {validCert, validKey, 0o646, 0o600, []string{fieldCert, "chmod 0644"}},
		"key readable by others":         {validCert, validKey, 0o644, 0o604, []string{fieldKey, "chmod 0600"}},
		"certificate empty":              {[]byte{}, validKey, 0o644, 0o600, nil},
		"certificate is text":            {[]byte("canary"), validKey, 0o644, 0o600, nil},
		"certificate truncated":          {validCert[:len(validCert)-40], validKey, 0o644, 0o600, nil},
		"certificate malformed":          {malformedCert, validKey, 0o644, 0o600, nil},
		"chain malformed":                {append(certtest.EncodeCerts(cert), malformedCert...), validKey, 0o644, 0o600, nil},
		"key in the certificate file":    {append(certtest.EncodeCerts(cert), validKey...), validKey, 0o644, 0o600, nil},
		"key empty":                      {validCert, []byte{}, 0o644, 0o600, nil},
		"key truncated":                  {validCert, validKey[:len(validKey)-20], 0o644, 0o600, nil},
		"key malformed":                  {validCert, encodePEM("PRIVATE KEY", []byte("canary")), 0o644, 0o600, nil},
		"key is a certificate":           {validCert, validCert, 0o644, 0o600, nil},
		"unsupported key type":           {validCert, certtest.EncodeKey(x25519Key), 0o644, 0o600, nil},
		"two keys":                       {validCert, append(bytes.Clone(validKey), validKey...), 0o644, 0o600, nil},
		"key encrypted":                  {validCert, encodePEM("ENCRYPTED PRIVATE KEY", []byte("canary")), 0o644, 0o600, nil},
		"key with legacy encryption":     {validCert, legacyEncryptedKey, 0o644, 0o600, nil},
		"mismatched key":                 {validCert, certtest.EncodeKey(certtest.NewKey()), 0o644, 0o600, nil},
		"chain before leaf":              {certtest.EncodeCerts(ca.Cert, cert), validKey, 0o644, 0o600, nil},
		"expired":                        {certtest.EncodeCerts(expired), validKey, 0o644, 0o600, nil},
		"no clientAuth usage":            {certtest.EncodeCerts(serverOnly), validKey, 0o644, 0o600, nil},
	} {
		t.Run(name, func(t *testing.T) {
			pair := newCertFiles(t)
			if c.cert != nil {
				writeFile(t, pair.certFile, c.cert, c.certMode)
			}
			if c.key != nil {
				writeFile(t, pair.keyFile, c.key, c.keyMode)
			}
			login := newCertLogin(conn, pair.authConfig())
			_, loginErr := login.Login(t.Context())
			_, renewErr := login.Renew(t.Context(), openbao.NewSecret("canary"), time.Hour)
			_, checkErr := login.Check()
			for _, err := range []error{loginErr, renewErr, checkErr} {
				assertFault(t, err, fault.LoginRejected, c.want...)
				if c.want == nil {
					assertMessage(t, "", err)
				}
				if err != nil && strings.Contains(err.Error(), "BEGIN") {
					t.Errorf("error %q leaks PEM data", err)
				}
			}
		})
	}
	pair := newCertFiles(t)
	pair.writeNewCert(t, ca, nil)
	if _, err := newCertLogin(conn, pair.authConfig()).Check(); err != nil {
		t.Errorf("Check rejected valid files: %v", err)
	}
}

// The kubelet stores its certificate and key in one file. Either order is accepted.
func TestCertificateAndKeyInOneFile(t *testing.T) {
	ca, key := newCanaryCA(), certtest.NewKey()
	cert := issueClientCert(ca, key, nil)
	chain, private := certtest.EncodeCerts(cert, ca.Cert), certtest.EncodeKey(key)
	for name, c := range map[string]struct {
		content []byte
		mode    os.FileMode
		valid   bool
		fact    string // substring of an error from package files; empty to use the golden file
	}{
		"key last":          {slices.Concat(chain, private), 0o600, true, ""},
		"key first":         {slices.Concat(private, chain), 0o640, true, ""},
		"world-readable":    {slices.Concat(chain, private), 0o644, false, "chmod 0640"},
		"no key":            {chain, 0o600, false, ""},
		"no certificate":    {private, 0o600, false, ""},
		"mismatched key":    {slices.Concat(chain, certtest.EncodeKey(certtest.NewKey())), 0o600, false, ""},
		"two keys":          {slices.Concat(private, chain, private), 0o600, false, ""},
		"partially written": {slices.Concat(chain, private[:len(private)-9]), 0o600, false, ""},
	} {
		pair := newCertFiles(t)
		writeFile(t, pair.certFile, c.content, c.mode)
		for _, keyFile := range []string{"", pair.certFile} {
			o := pair.authConfig()
			o.KeyFile = keyFile
			certificate, credential, err := newCertLogin(nil, o).loadCertificate(time.Now())
			switch {
			case !c.valid:
				assertFault(t, err, fault.LoginRejected, c.fact)
				if c.fact == "" {
					assertMessage(t, name, err)
				}
			case err != nil || credential.CommonName != cert.Subject.CommonName || certificate == (openbao.ClientCertificate{}):
				t.Errorf("%s: common name = %q, error = %v; want the certificate's", name, credential.CommonName, err)
			}
		}
	}
}

func FuzzClientCertificate(f *testing.F) {
	ca := newCanaryCA()
	key := certtest.NewKey()
	cert := issueClientCert(ca, key, nil)
	f.Add(certtest.EncodeCerts(cert, ca.Cert), certtest.EncodeKey(key))
	f.Add(certtest.EncodeCerts(cert), append(encodePEM("EC PARAMETERS", []byte{6, 0}), certtest.EncodeKey(key)...))
	f.Add([]byte("-----BEGIN CERTIFICATE-----"), []byte("-----BEGIN PRIVATE KEY-----\n-----END PRIVATE KEY-----\n"))
	f.Add([]byte{}, []byte{})
	now := time.Now()
	f.Fuzz(func(t *testing.T, certs, key []byte) {
		chain, leaf, err := separateFiles.parseChain(certs)
		switch {
		case err != nil:
			assertValidationError(t, err)
		case leaf == nil || len(chain) == 0 || !bytes.Equal(chain[0], leaf.Raw):
			t.Errorf("chain of %d certificates does not start with the leaf", len(chain))
		default:
			if err := separateFiles.checkCertificate(leaf, now); err != nil {
				assertValidationError(t, err)
			}
		}
		signer, err := separateFiles.parseKey(fieldKey, key)
		if err != nil {
			assertValidationError(t, err)
		} else if signer == nil || signer.Public() == nil {
			t.Error("parseKey returned neither a key nor an error")
		}
	})
}

func assertValidationError(t *testing.T, err error) {
	t.Helper()
	if fault.CauseOf(err) != fault.LoginRejected || len(err.Error()) > 300 {
		t.Errorf("unexpected error %q", err)
	}
}
