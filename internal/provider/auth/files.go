package auth

import (
	"bytes"
	"io/fs"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/files"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/tpm"
)

// Configuration fields that hold file paths.
const (
	fieldJWT          = "auth.jwt.jwtFile"
	fieldClientSecret = "auth.jwt.oauth2.clientSecretFile"
	fieldTokenCA      = "auth.jwt.oauth2.caCertFile"
	fieldCert         = "auth.cert.certificateFile"
	fieldKey          = "auth.cert.keyFile"
	fieldSecretID     = "auth.approle.secretIdFile"
	fieldListenerCert = "openbao.clientCertFile"
	fieldListenerKey  = "openbao.clientKeyFile"
)

// File size limits. The certificate limit allows a chain of a dozen certificates.
const (
	maxCredentialBytes  = 64 << 10
	maxCertificateBytes = 256 << 10
)

// File is a credential or CA file that is read again for every use.
type File struct {
	// Field is the configuration field that specifies Path.
	Field, Path string
	rule        files.Rule
}

// Files returns the files of the configured auth method. The first is the secret, JWT or
// certificate. The second, if present, is the private key or the token endpoint's CA bundle.
func Files(c config.Auth) []File {
	switch {
	case c.AppRole != nil:
		return []File{newFile(fieldSecretID, c.AppRole.SecretIDFile, files.Private, maxCredentialBytes,
			"write this node's secret ID to that path with mode 0640")}
	case c.Cert != nil:
		return newLoginPair(c.Cert, nil).files
	case c.JWT.OAuth2 == nil:
		return []File{newFile(fieldJWT, c.JWT.JWTFile, files.Private, maxCredentialBytes, "write this node's JWT to that path with mode 0640")}
	}
	list := []File{newFile(fieldClientSecret, c.JWT.OAuth2.ClientSecretFile, files.Private, maxCredentialBytes,
		"write this node's OAuth 2.0 client secret to that path with mode 0640")}
	if path := c.JWT.OAuth2.CACertFile; path != "" {
		list = append(list, newFile(fieldTokenCA, path, files.PublicReadOnly, maxCertificateBytes,
			"write the PEM certificate of the token endpoint's CA to that path"))
	}
	return list
}

// AllFiles returns the result of Files, followed by the files of the listener's client certificate.
func AllFiles(c *config.Config) []File {
	if c.OpenBao.ClientCertFile == "" {
		return Files(c.Auth)
	}
	return append(Files(c.Auth), newListenerPair(c.OpenBao, nil).files...)
}

func newFile(field, path string, forbid fs.FileMode, maxSize int64, missing string) File {
	rule := files.Rule{Description: "the file in " + field, Forbid: forbid, MaxSize: maxSize, MissingRemedy: missing + ", or correct the field"}
	return File{field, path, rule}
}

func newLoginPair(c *config.CertAuth, device *tpm.Device) keyPair {
	return newKeyPair(fieldCert, c.CertificateFile, fieldKey, c.KeyFile, device)
}

func newListenerPair(c config.OpenBao, device *tpm.Device) keyPair {
	return newKeyPair(fieldListenerCert, c.ClientCertFile, fieldListenerKey, c.ClientKeyFile, device)
}

func newKeyPair(certField, certPath, keyField, keyPath string, device *tpm.Device) keyPair {
	const missing = "write this node's PEM client certificate to that path"
	if keyPath == "" || keyPath == certPath {
		return keyPair{certField, keyField, []File{newFile(certField, certPath, files.Private, maxCertificateBytes, missing)}, device}
	}
	return keyPair{certField, keyField, []File{
		newFile(certField, certPath, files.PublicReadOnly, maxCertificateBytes, missing),
		newFile(keyField, keyPath, files.Private, maxCredentialBytes, "write this node's PEM private key to that path with mode 0640"),
	}, device}
}

// Check verifies that the file can be read safely, and discards its content. It returns the error
// from files.Read.
func (f File) Check() error {
	content, err := files.Read(f.Path, f.rule)
	clear(content)
	return err
}

func (f File) readBytes(op string) ([]byte, error) {
	content, err := files.Read(f.Path, f.rule)
	if err != nil {
		p := problem.FromError(err)
		return nil, &fault.Error{Cause: fault.LoginRejected, Op: op, File: f.Path, Detail: p.Message(), NextStep: p.NextStep}
	}
	return content, nil
}

// readText returns the content without surrounding whitespace. An empty file is an error.
func (f File) readText(op string) (string, error) {
	content, err := f.readBytes(op)
	if err != nil {
		return "", err
	}
	defer clear(content)
	text := string(bytes.TrimSpace(content))
	if text == "" {
		return "", newCredentialError(op, "the file is empty", "write the credential to "+f.Field)
	}
	return text, nil
}

// newCredentialError reports a missing or invalid credential that was not sent to OpenBao.
func newCredentialError(op, detail, nextStep string) error {
	return fault.New(fault.LoginRejected, op, detail, nextStep)
}
