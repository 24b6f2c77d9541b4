package openbao

import (
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/baokms/baokms/internal/provider/fault"
)

// Configuration fields of the two client certificates.
const (
	fieldLoginCert    = "auth.cert.certificateFile"
	fieldListenerCert = "openbao.clientCertFile"
)

// ClientCertificate holds a certificate chain and its private key. It prints as "[redacted]".
type ClientCertificate struct {
	redactor
	pair *tls.Certificate // a pointer for the same reason as Secret.value
}

// NewClientCertificate combines a DER-encoded chain, leaf first, with the leaf's private key. It
// does not validate them.
func NewClientCertificate(chain [][]byte, key crypto.Signer) ClientCertificate {
	return ClientCertificate{pair: &tls.Certificate{Certificate: chain, PrivateKey: key}}
}

// leaf returns the DER encoding of the first certificate, or "" for the zero ClientCertificate.
func (c ClientCertificate) leaf() string {
	if c.pair == nil {
		return ""
	}
	return string(c.pair.Certificate[0])
}

// certificateOffer is the client certificate of one connection, and the record of its use.
type certificateOffer struct {
	// field is the configuration field of the certificate, even if that field is unset.
	field string
	// certificate is zero if the connection has none.
	certificate ClientCertificate
	// loadErr is set if the configured files are unusable. certificate is then an earlier one, or zero.
	loadErr error
	// requested is true once the server has asked for a certificate. It is atomic because the dial
	// and the request run in different goroutines.
	requested atomic.Bool
}

// present implements tls.Config.GetClientCertificate. Unlike Config.Certificates, it presents the
// certificate even if the server does not list its CA, because a rejected certificate is easier to
// diagnose than a missing one.
func (o *certificateOffer) present(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	o.requested.Store(true)
	return cmp.Or(o.certificate.pair, new(tls.Certificate)), nil
}

// certificateError is a connection failure that the client certificate, or its absence, caused.
type certificateError struct{ detail, nextStep string }

func (e *certificateError) Error() string { return e.detail }

// explain returns a *certificateError if the client certificate is the reason for err, and
// otherwise err. It must be called only before the server has sent any data. A listener rejects a
// certificate with an alert during the handshake in TLS 1.2, and after it in TLS 1.3.
func (o *certificateOffer) explain(err error) error {
	var unusable *fault.Error
	alert, ok := errors.AsType[*net.OpError](err)
	switch {
	case !ok || alert.Op != "remote error" || !o.requested.Load():
		return err
	case errors.As(o.loadErr, &unusable):
		return &certificateError{"the client certificate for OpenBao's listener is unusable: " + unusable.Detail, unusable.NextStep}
	case o.certificate.pair == nil:
		return &certificateError{"OpenBao's listener requires a client certificate (tls_require_and_verify_client_cert)",
			"set " + fieldListenerCert + " and openbao.clientKeyFile to a certificate from a CA in the listener's tls_client_ca_file"}
	}
	// The alert text comes from crypto/tls, not from the server, so it is safe to include.
	return &certificateError{
		"OpenBao's listener rejected the client certificate (" + strings.TrimPrefix(alert.Err.Error(), "tls: ") + ")",
		"add the CA of " + o.field + " to the listener's tls_client_ca_file; if the " +
			"certificate is expired or revoked, replace it and its key, or correct the clocks"}
}

// newLoginTransport returns a single-use transport that presents the certificate of the cert auth
// method. Keep-alives and session resumption are disabled, so that no other request uses the
// certificate and a replaced certificate is never reused.
func (c *Conn) newLoginTransport(info callInfo, t *target, certificate ClientCertificate) (*http.Transport, *certificateOffer, error) {
	if c.dialer == nil || c.dialer.trust == nil {
		return nil, nil, fault.New(fault.LoginRejected, info.op.Description(),
			"a client certificate cannot be presented without TLS", "set openbao.address to an https URL, or auth.method to jwt")
	}
	offer := &certificateOffer{field: fieldLoginCert, certificate: certificate}
	transport := c.dialer.newTarget(t.host, t.address).transport.(*http.Transport)
	transport.DisableKeepAlives = true
	transport.DialTLSContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		// net/http removes the request's deadline, but no later request can use this connection.
		if deadline, ok := info.callerCtx.Deadline(); ok {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel()
		}
		return c.dialer.dialTLS(ctx, t.host, t.address, offer, nil)
	}
	return transport, offer, nil
}

// annotateLoginError adds client certificate diagnostics to err without changing its cause.
func (o *certificateOffer) annotateLoginError(err error) error {
	var f *fault.Error
	if !errors.As(err, &f) || f.Err != nil {
		return err
	}
	detail, nextStep := o.diagnoseLoginFailure(f)
	if detail == "" {
		return err
	}
	annotated := *f
	annotated.Detail, annotated.NextStep = detail, nextStep
	return &annotated
}

func (o *certificateOffer) diagnoseLoginFailure(f *fault.Error) (detail, nextStep string) {
	rejected := f.Cause == fault.LoginRejected && f.HTTPStatus != http.StatusNotFound
	switch {
	case rejected && !o.requested.Load():
		return "OpenBao's listener did not request a client certificate",
			"set tls_disable_client_certs to false on the listener, and make sure that no proxy terminates TLS"
	case f.Cause == fault.ConnectionFailed && o.requested.Load():
		return "the connection was lost after the client certificate was presented", "see OpenBao's log, " +
			"and check that its listener trusts the CA of auth.cert.certificateFile"
	}
	return "", ""
}
