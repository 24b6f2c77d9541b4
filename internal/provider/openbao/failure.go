package openbao

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/problem"
)

// dialError and handshakeError identify the phase in which a connection failed. Their messages are
// never shown to users.
type dialError struct{ err error }

func (e *dialError) Error() string { return "dial: " + e.err.Error() }
func (e *dialError) Unwrap() error { return e.err }

type handshakeError struct {
	err error
	// reloadErr is set if openbao.caCertFile could not be reloaded and the previous CAs were used.
	reloadErr error
	// hasServerName is true if openbao.tlsServerName replaced the server's own name.
	hasServerName bool
}

func (e *handshakeError) Error() string { return "TLS handshake: " + e.err.Error() }
func (e *handshakeError) Unwrap() error { return e.err }

// transportFailure classifies a request that received no complete response. The result wraps only
// the caller's context error, because network timeouts also match context.DeadlineExceeded and
// would be mistaken for the caller's deadline.
func (info callInfo) transportFailure(err error) *fault.Error {
	if ctxErr := contextError(info.callerCtx); ctxErr != nil {
		return info.wrapContextError(ctxErr)
	}
	if f, ok := errors.AsType[*fault.Error](err); ok && f.Cause == fault.TPMFailed {
		return fault.New(f.Cause, info.op.Description(), f.Detail, f.NextStep)
	}
	cause, detail, nextStep := info.classifyTransport(err)
	return fault.New(cause, info.op.Description(), detail, nextStep)
}

func (info callInfo) wrapContextError(ctxErr error) *fault.Error {
	return fault.Wrap(fault.CauseOf(ctxErr), info.op.Description(), ctxErr)
}

// contextError is like ctx.Err, but also detects an expired deadline whose timer has not fired yet.
func contextError(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if d, ok := ctx.Deadline(); ok && !time.Now().Before(d) {
		return context.DeadlineExceeded
	}
	return nil
}

func (info callInfo) classifyTransport(err error) (cause fault.Cause, detail, nextStep string) {
	var (
		dns         *net.DNSError
		certificate *certificateError
		handshake   *handshakeError
		op          *net.OpError
	)
	switch {
	case errors.As(err, &dns):
		return fault.DNSFailed, "", "correct the host in openbao.address, or fix the DNS resolver"
	case errors.As(err, &certificate):
		return fault.TLSFailed, certificate.detail, certificate.nextStep
	case isTimeout(err):
		return info.classifyTimeout()
	case errors.As(err, &handshake) && !isConnectionLost(handshake.err):
		return classifyHandshakeError(handshake)
	case errors.As(err, &op) && (op.Op == "remote error" || op.Op == "local error"):
		return fault.TLSFailed, "the connection was closed with a TLS alert", "see OpenBao's log"
	}
	return classifyConnectionError(err)
}

func (info callInfo) classifyTimeout() (cause fault.Cause, detail, nextStep string) {
	if info.timeout == 0 {
		return fault.TimedOut, "", "check the network path and OpenBao's load"
	}
	return fault.TimedOut, "no complete response within openbao.timeout (" + info.timeout.String() + ")",
		"check the network path and OpenBao's load"
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &t) && t.Timeout()
}

// isConnectionLost reports whether the server or the network closed the connection.
func isConnectionLost(err error) bool {
	var errno syscall.Errno
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, net.ErrClosed) || errors.As(err, &errno)
}

func classifyHandshakeError(h *handshakeError) (cause fault.Cause, detail, nextStep string) {
	var (
		unknownCA x509.UnknownAuthorityError
		wrongName x509.HostnameError
		invalid   x509.CertificateInvalidError
		record    tls.RecordHeaderError
	)
	switch err := h.err; {
	case errors.As(err, &unknownCA) && h.reloadErr != nil:
		p := problem.FromError(h.reloadErr)
		return fault.TLSFailed, p.Summary + "; the previously loaded CAs did not sign the server certificate", p.NextStep
	case errors.As(err, &unknownCA):
		return fault.TLSFailed, "the server certificate is not signed by a CA in openbao.caCertFile", "add the issuing CA to that file"
	case errors.As(err, &wrongName) && h.hasServerName:
		return fault.TLSFailed, "the server certificate is not valid for openbao.tlsServerName",
			"correct the name or the certificate, or remove the field to verify each server under its host in openbao.address"
	case errors.As(err, &wrongName):
		return fault.TLSFailed, "the server certificate is not valid for its host in openbao.address",
			"add the host to the certificate, or set openbao.tlsServerName to a name in the certificate of every server"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fault.TLSFailed, "the server certificate has expired or is not valid yet", "renew it, or correct this host's clock"
	case errors.As(err, &invalid):
		return fault.TLSFailed, "the certificate is not valid for server authentication", "issue a server certificate"
	case errors.As(err, &record):
		return fault.TLSFailed, "the port does not serve TLS", "correct openbao.address"
	}
	return fault.TLSFailed, "the handshake failed", "enable TLS 1.2 or newer on the server"
}

func classifyConnectionError(err error) (cause fault.Cause, detail, nextStep string) {
	var dial *dialError
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return fault.ConnectionFailed, "connection refused", "start OpenBao, or correct openbao.address"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return fault.ConnectionFailed, "no route to host", "check the network and openbao.address"
	case errors.As(err, &dial):
		return fault.ConnectionFailed, "the connection could not be established", "check the network and openbao.address"
	}
	return fault.ConnectionFailed, "the connection was lost before the response was complete",
		"check OpenBao's log, the network path, and that openbao.address points to OpenBao"
}
