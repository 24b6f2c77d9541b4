package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/problem"
)

// Reason codes of the OpenBao checks, in addition to the error classes in package fault.
const (
	reasonNotInitialized      = "openbao_not_initialized"
	reasonCAFile              = "ca_file_unusable"
	reasonAddressLost         = "openbao_address_lost"
	reasonCertificateExpiring = "certificate_expires_soon"
	reasonCAExpiring          = "ca_expires_soon"
	reasonClock               = "clock_skew"
	reasonNoDate              = "date_header_missing"
)

const (
	fieldCA = "openbao.caCertFile"
	// expiryWarningPeriod is how long before expiry the server certificate or its CA causes a
	// warning. After expiry, no node in the cluster can decrypt.
	expiryWarningPeriod = 14 * 24 * time.Hour
	// Clock skew above skewWarning causes a warning. Skew above skewLimit is a failure for auth
	// methods without a configurable leeway.
	skewWarning = 5 * time.Second
	skewLimit   = 30 * time.Second
)

// checkReachable queries OpenBao's health endpoint. checkTLS and checkClock reuse the result.
func checkReachable(ctx context.Context, e *checkEnv) report.Check {
	if e.backend == nil {
		return newSkipBlockedBy(openbaoTLS)
	}
	h, err := e.backend.Conn.Health(ctx)
	switch {
	case fault.CauseOf(err) == fault.TLSFailed:
		e.healthErr = err
		return newPass("a server responds at openbao.address, but the TLS handshake failed")
	case err != nil:
		e.healthErr = err
		return failFromFault(err)
	}
	e.health = &h
	switch {
	case !h.FromOpenBao:
		return newPass(fmt.Sprintf(
			"a server responds at openbao.address (HTTP %d) without an OpenBao health status; it may be a proxy", h.Status))
	case !h.Initialized:
		return newFailure(reasonNotInitialized, "the OpenBao server at openbao.address is not initialized",
			"correct openbao.address, or initialize OpenBao; if this server held the key, never "+
				"reinitialize it: restore it from its storage or a backup")
	case h.Sealed:
		return newFailure(string(fault.ClassOpenBaoSealed), "OpenBao is sealed", "unseal it, or point openbao.address at an unsealed node")
	case h.UnavailableAddresses != "":
		return newWarning(reasonAddressLost, "OpenBao is reachable, but some endpoints are unavailable: "+h.UnavailableAddresses,
			"repair or unseal those servers, or remove them from openbao.address")
	case h.Standby:
		return newPass("a standby node responded; it forwards requests to the active node")
	}
	return report.Check{}
}

// checkTLS reports problems with the CA bundle, the TLS handshake and certificate expiry.
func checkTLS(_ context.Context, e *checkEnv) report.Check {
	switch {
	case e.backend == nil:
		return diagnoseFileError(reasonCAFile, fieldCA, e.config.OpenBao.CACertFile, e.backendErr)
	case fault.CauseOf(e.healthErr) == fault.TLSFailed:
		return failFromFault(e.healthErr)
	case e.health == nil && !hasHTTPResponse(e.healthErr):
		return newSkipBlockedBy(openbaoReachable)
	case e.health == nil || e.health.CertificateExpiry.IsZero():
		return report.Check{}
	}
	return checkCertificateExpiry(e.health, e.now())
}

// checkCertificateExpiry warns before the server certificate or its CA expires. The warning period
// is at most one third of the lifetime, so that short-lived certificates do not cause a permanent
// warning.
func checkCertificateExpiry(h *openbao.Health, now time.Time) report.Check {
	reason, subject := reasonCertificateExpiring, "OpenBao's certificate"
	next := "renew OpenBao's certificate before it expires, using a CA in " + fieldCA
	expiry, lifetime := h.CertificateExpiry, h.CertificateLifetime
	if !h.CAExpiry.IsZero() && h.CAExpiry.Before(expiry) {
		reason, subject = reasonCAExpiring, "the CA in "+fieldCA+" that issued OpenBao's certificate"
		expiry, lifetime = h.CAExpiry, h.CALifetime
		next = "add the new CA to " + fieldCA + " on every node first, then reissue OpenBao's certificate from the new CA"
	}
	remaining := expiry.Sub(now)
	if remaining >= min(expiryWarningPeriod, lifetime/3) {
		return newPass("OpenBao's certificate is valid until " + formatTime(expiry))
	}
	message := fmt.Sprintf("%s expires in %s, at %s; after that, no provider can connect to a server that depends on it",
		subject, formatDuration(remaining), formatTime(expiry))
	return newWarning(reason, message, next)
}

// checkClock compares the local clock with the Date header of OpenBao's health response.
func checkClock(_ context.Context, e *checkEnv) report.Check {
	switch {
	case e.backend == nil || fault.CauseOf(e.healthErr) == fault.TLSFailed:
		return newSkipBlockedBy(openbaoTLS)
	case e.health == nil:
		return newSkipBlockedBy(openbaoReachable)
	case e.health.Date.IsZero():
		return newUnknown(reasonNoDate, "the OpenBao response has no Date header",
			"configure any proxy in front of OpenBao to forward that header, or compare the clocks manually")
	}
	limit, name := skewLimit, "the login tolerance"
	if e.config.Auth.Method == config.MethodJWT {
		limit, name = time.Duration(e.config.Auth.JWT.ClockSkewLeeway), "auth.jwt.clockSkewLeeway"
	}
	ahead, uncertainty := estimateSkew(e.health.RequestTime, e.health.ResponseTime, e.health.Date)
	direction, offset := "ahead of", ahead
	if ahead < 0 {
		direction, offset = "behind", -ahead
	}
	if offset-uncertainty <= min(limit, skewWarning) {
		return report.Check{}
	}
	message := fmt.Sprintf("this host's clock is about %s %s OpenBao's", formatDuration(offset), direction)
	const next = "compare both clocks with a trusted time source and synchronize the incorrect one (timedatectl, chronyc tracking)"
	if offset-uncertainty > limit {
		return newFailure(reasonClock, fmt.Sprintf("%s, which exceeds %s (%s)", message, name, config.Duration(limit)), next)
	}
	return newWarning(reasonClock, message, next)
}

// estimateSkew returns how far the local clock is ahead of the server's clock, and the uncertainty
// of the estimate. The server truncates its time to whole seconds and samples it at an unknown
// point between request and response.
func estimateSkew(sent, received, date time.Time) (ahead, uncertainty time.Duration) {
	// Strip the monotonic readings, which cannot be compared across hosts.
	sent, received = sent.Round(0), received.Round(0)
	const half = time.Second / 2
	roundTrip := max(0, received.Sub(sent))
	return sent.Add(roundTrip / 2).Sub(date.Add(half)), half + roundTrip/2
}

// hasHTTPResponse reports whether err came from an HTTP response, which implies a successful TLS
// handshake.
func hasHTTPResponse(err error) bool {
	f := asFault(err)
	return f != nil && f.HTTPStatus != 0
}

// diagnoseFileError returns a failed check for a rejected file, identified by its configuration
// field.
func diagnoseFileError(reason, field, path string, err error) report.Check {
	p := problem.FromError(err)
	message, next := p.Message(), p.NextStep
	switch owner, foreign := findForeignOwner(path); {
	case foreign:
		message = "the file in " + field + " is owned by " + owner + ", but must be owned by root or the user that reads it"
		next = runAsProvider + "; if you already are, change the owner of the file to root"
	case isPermissionError(err):
		message = "the file in " + field + " cannot be read by " + currentUser()
		next = runAsProvider + "; if you already are, assign the file and its directory to the provider's group, with modes 0640 and 0750"
	}
	return newFailure(reason, message, next)
}
