package auth

import (
	"context"
	"strings"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/openbao"
)

// Cert implements Login for the TLS certificate auth method.
type Cert struct {
	keyPair
	conn   *openbao.Conn
	config *config.CertAuth
}

// Method returns "cert".
func (c *Cert) Method() string { return "cert" }

// Login implements Login. It does not present a certificate that fails local validation.
func (c *Cert) Login(ctx context.Context) (Grant, error) {
	certificate, _, err := c.loadCertificate(time.Now())
	if err != nil {
		return Grant{}, err
	}
	return requestToken(ctx, c.conn, openbao.Request{
		Operation:   openbao.CertLogin,
		Path:        c.config.MountPath + "/login",
		Certificate: certificate,
		Body: struct {
			Name string `json:"name,omitempty"`
		}{c.config.Name},
	})
}

// Renew implements Login. It presents the certificate because OpenBao binds a token to the
// certificate used at login.
func (c *Cert) Renew(ctx context.Context, token openbao.Secret, increment time.Duration) (Grant, error) {
	certificate, _, err := c.loadCertificate(time.Now())
	if err != nil {
		return Grant{}, err
	}
	return renewSelf(ctx, c.conn, certificate, token, increment)
}

// Check validates the certificate and key without contacting OpenBao.
func (c *Cert) Check() (Credential, error) {
	_, credential, err := c.loadCertificate(time.Now())
	return credential, err
}

// IsKubeletName reports whether commonName identifies a kubelet. Such a name does not prove that
// the client is a control-plane node, because a bootstrap token can obtain a certificate for any
// node name (docs/threat-model.md).
func IsKubeletName(commonName string) bool { return strings.HasPrefix(commonName, "system:node:") }
