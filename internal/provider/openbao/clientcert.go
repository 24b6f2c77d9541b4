package openbao

import (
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

// newClientCertTransport returns a single-use transport that presents the certificate. Keep-alives
// are disabled so that no other request uses the certificate and a replaced certificate is never
// reused.
func (c *Conn) newClientCertTransport(info callInfo, t *target, certificate ClientCertificate) (*http.Transport, *clientCertTrace, error) {
	if c.dialer == nil || c.dialer.trust == nil {
		return nil, nil, fault.New(fault.LoginRejected, info.op.Description(),
			"a client certificate cannot be presented without TLS", "set openbao.address to an https URL, or auth.method to jwt")
	}
	p := &clientCertTrace{}
	transport := c.dialer.newTarget(t.host, t.address).transport.(*http.Transport)
	transport.DisableKeepAlives = true
	transport.DialTLSContext = p.wrapDial(info.callerCtx, c.dialer.dialTLS(t.host, t.address,
		func(base *tls.Config) *tls.Config { return p.configureTLS(base, certificate) }))
	return transport, p, nil
}

// clientCertTrace records how the server handled a client certificate. Its fields are atomic
// because the dial and the request run in different goroutines.
type clientCertTrace struct {
	requested atomic.Bool // whether the server requested a client certificate
	conn      atomic.Pointer[alertConn]
	dialErr   atomic.Pointer[error]
}

func (p *clientCertTrace) configureTLS(base *tls.Config, certificate ClientCertificate) *tls.Config {
	config := base.Clone()
	// Unlike Config.Certificates, the callback presents the certificate even if the server does not
	// list its CA. A rejected certificate is easier to diagnose than a login without one.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		p.requested.Store(true)
		return certificate.pair, nil
	}
	return config
}

// wrapDial records the result of dial. It also applies the request's deadline, which net/http
// removes, because no later request can use the connection.
func (p *clientCertTrace) wrapDial(requestCtx context.Context, dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if deadline, ok := requestCtx.Deadline(); ok {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel()
		}
		conn, err := dial(ctx, network, address)
		if err != nil {
			p.dialErr.Store(&err)
			return nil, err
		}
		if conn, ok := conn.(*alertConn); ok {
			p.conn.Store(conn)
		}
		return conn, nil
	}
}

// annotateError adds client certificate diagnostics to err without changing its cause.
func (p *clientCertTrace) annotateError(err error) error {
	var f *fault.Error
	if !errors.As(err, &f) || f.Err != nil {
		return err
	}
	detail, nextStep := p.diagnoseFailure(f)
	if detail == "" {
		return err
	}
	annotated := *f
	annotated.Detail, annotated.NextStep = detail, nextStep
	return &annotated
}

func (p *clientCertTrace) diagnoseFailure(f *fault.Error) (detail, nextStep string) {
	rejected := f.Cause == fault.LoginRejected && f.HTTPStatus != http.StatusNotFound
	switch alert := p.serverAlert(); {
	case alert != nil:
		// The alert text comes from crypto/tls, not from the server, so it is safe to include.
		return "OpenBao's listener rejected the client certificate (" + strings.TrimPrefix(alert.Err.Error(), "tls: ") + ")",
			"add the CA of auth.cert.certificateFile to the listener's tls_client_ca_file; if the " +
				"certificate is expired or revoked, replace that file and auth.cert.keyFile, or correct the clocks"
	case rejected && !p.requested.Load():
		return "OpenBao's listener did not request a client certificate",
			"set tls_disable_client_certs to false on the listener, and make sure that no proxy terminates TLS"
	case rejected:
		return "OpenBao rejected the client certificate or the role",
			"check auth.cert.mountPath, and that the role in auth.cert.name exists, " +
				"trusts the CA of auth.cert.certificateFile and allows the certificate's names"
	case f.Cause == fault.ConnectionFailed && p.requested.Load():
		return "the connection was lost after the client certificate was presented", "see OpenBao's log, " +
			"and check that its listener trusts the CA of auth.cert.certificateFile"
	}
	return "", ""
}

// serverAlert returns the TLS alert that the server sent, or nil. A rejected certificate fails the
// handshake in TLS 1.2, and the first read after the handshake in TLS 1.3.
func (p *clientCertTrace) serverAlert() *net.OpError {
	if conn := p.conn.Load(); conn != nil {
		return conn.alert.Load()
	}
	var op *net.OpError
	if err := p.dialErr.Load(); err != nil && errors.As(*err, &op) && op.Op == "remote error" {
		return op
	}
	return nil
}
