package auth

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/openbao"
)

// Cert implements Login for the TLS certificate auth method.
type Cert struct {
	keyPair
	conn   *openbao.Conn
	config *config.CertAuth
	// log, if not nil, receives the auth.certificate event.
	log *slog.Logger
	// notAfter is the expiry of the most recently used certificate, or nil.
	notAfter atomic.Pointer[time.Time]
}

// Method returns "cert".
func (c *Cert) Method() string { return "cert" }

// Login implements Login. It does not present a certificate that fails local validation.
func (c *Cert) Login(ctx context.Context) (Grant, error) {
	certificate, err := c.prepareCertificate()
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
	certificate, err := c.prepareCertificate()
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

// NotAfter returns the expiry of the certificate used for the most recent login or renewal. It
// returns false if no certificate has been used yet.
func (c *Cert) NotAfter() (time.Time, bool) {
	if t := c.notAfter.Load(); t != nil {
		return *t, true
	}
	return time.Time{}, false
}

// warnIfExpiring logs a warning if the remaining validity is below auth.cert.minRemainingTtl.
func (c *Cert) warnIfExpiring(remaining time.Duration) {
	minTTL := time.Duration(c.config.MinRemainingTTL)
	if c.log == nil || remaining >= minTTL {
		return
	}
	reason := fmt.Sprintf("the client certificate expires in %v, which is less than %s (%v); replace %s",
		remaining.Round(time.Second), fieldMinRemainingTTL, minTTL, c.describeFiles())
	c.log.Warn("auth.certificate", slog.String("reason", reason))
}

// prepareCertificate loads the certificate for one request and records its expiry.
func (c *Cert) prepareCertificate() (openbao.ClientCertificate, error) {
	certificate, credential, err := c.loadCertificate(time.Now())
	if err != nil {
		return openbao.ClientCertificate{}, err
	}
	c.notAfter.Store(&credential.Expiry)
	c.warnIfExpiring(time.Until(credential.Expiry))
	return certificate, nil
}
