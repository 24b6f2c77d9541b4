package openbao

import (
	"errors"

	"github.com/baokms/baokms/internal/provider/fault"
)

// failureRank decides which failure a request returns if every address fails. The highest wins.
type failureRank int

const (
	rankQuarantined failureRank = iota // unrelated to the intended cluster
	rankUnreachable
	rankTLS
	rankServerError
	// From rankRefused upward, a working server has refused the request.
	rankRefused
	rankToken      // the caller can recover by logging in
	rankCiphertext // the server accepted the token and has the key version
)

// verdict is the retry policy's decision about one attempt.
type verdict struct {
	// final ends the request without trying another address.
	final bool
	rank  failureRank
	// reconnect closes the address's idle connections, because they may be broken too and a new
	// connection may reach another server. repeat also allows an attempt on such a connection.
	reconnect, repeat bool
	// readLocally is set if the server may be a working standby that cannot reach the active node.
	readLocally bool
}

// classifyAttempt is the retry policy. A failure describes only the server that returned it, so nearly
// every failure leads to the next address. See docs/design/openbao.md.
func classifyAttempt(op Operation, err error) verdict {
	switch cause := fault.CauseOf(err); {
	case err == nil:
		return verdict{final: true}
	case cause == fault.TPMFailed:
		// The handshake with any other address needs the same TPM.
		return verdict{final: true}
	case op == Encrypt && errors.Is(err, ErrBelowMinimum):
		// A server that still accepts the version has missed the change of the minimum.
		return verdict{final: true}
	case errors.Is(err, errStandby):
		return verdict{rank: rankUnreachable, readLocally: true}
	case errors.Is(err, ErrStaleServer), cause == fault.KeyUnverified, cause == fault.KeyUnsupported:
		return verdict{rank: rankRefused, reconnect: true}
	case cause == fault.Sealed, cause == fault.Unavailable:
		status := statusOf(err)
		return verdict{rank: rankServerError, reconnect: true, repeat: status/100 == 3 || status >= 500, readLocally: cause != fault.Sealed}
	case cause == fault.ResponseInvalid, cause == fault.ResponseOverLimit:
		return verdict{rank: rankServerError, reconnect: true}
	case cause == fault.CiphertextRejected:
		return verdict{rank: rankCiphertext}
	case cause == fault.Unauthenticated:
		return verdict{rank: rankToken, reconnect: !errors.Is(err, ErrDenied)}
	case statusOf(err) != 0:
		return verdict{rank: rankRefused, reconnect: true, readLocally: cause == fault.RequestRejected}
	case cause == fault.TLSFailed:
		return verdict{rank: rankTLS, reconnect: true}
	}
	return verdict{rank: rankUnreachable, reconnect: true}
}

// shouldResend reports whether to send the request to the same address again immediately. A server that
// exits breaks all of its connections. A login is excluded because the server may have processed it
// and consumed its credential.
func shouldResend(op Operation, err error) bool {
	return errors.Is(err, errConnectionLost) && !op.isLogin()
}

// statusOf returns the HTTP status code in err, or 0 if there was no response.
func statusOf(err error) int {
	if f, ok := errors.AsType[*fault.Error](err); ok {
		return f.HTTPStatus
	}
	return 0
}
