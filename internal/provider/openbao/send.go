package openbao

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
)

// callInfo holds the properties of a call that are needed to classify its result.
type callInfo struct {
	op Operation
	// callerCtx is the caller's context, without the client's own timeout.
	callerCtx context.Context
	// timeout is the client's own timeout, for error messages, or 0 if none was applied.
	timeout time.Duration
	// start is when the call began.
	start time.Time
}

// errConnectionLost marks an established connection that failed before the response headers
// arrived.
var errConnectionLost = errors.New("connection lost before the response")

// isConnectError reports whether err occurred while dialing or during the TLS handshake.
func isConnectError(err error) bool {
	if _, ok := errors.AsType[*dialError](err); ok {
		return true
	}
	_, isHandshake := errors.AsType[*handshakeError](err)
	return isHandshake
}

// sendHedged sends m to the preferred address, and to further addresses if that one fails or is
// slow. It returns the body of a 2xx response or a *fault.Error. The request body is not read after
// it returns. cancel must cancel ctx.
func (c *Conn) sendHedged(ctx context.Context, cancel context.CancelFunc, info callInfo, m message) ([]byte, error) {
	h := hedgedRequest{
		selector: selector{pool: c.addresses, start: info.start, repeatable: !info.op.grantsToken()},
		delay:    c.hedgeDelay,
		send:     func(ctx context.Context, a attempt) attemptResult { return c.runAttempt(ctx, info, m, a) },
	}
	if info.op == MetadataRead && c.canSelectActiveNode() {
		h.selector.activeFor = c.timeout / 2
	}
	r := h.run(ctx, cancel)
	if r.target == nil || !r.final && contextError(info.callerCtx) != nil {
		return nil, info.transportFailure(r.err)
	}
	return r.body, r.err
}

// runAttempt sends m to one address, through its guard if it has one, and applies the retry policy.
func (c *Conn) runAttempt(ctx context.Context, info callInfo, m message, a attempt) attemptResult {
	t := a.target
	send := func() ([]byte, error) {
		if a.activeOnly {
			return c.sendToActiveNode(ctx, info, m, t)
		}
		return c.sendTo(ctx, info, m, t)
	}
	r := attemptResult{target: t}
	r.body, r.err = m.guard.Run(ctx, Server{c, t}, m.token, send)
	r.verdict = classifyAttempt(info.op, r.err)
	if r.err == nil {
		return r
	}
	if t.quarantined.Load() {
		r.final = false
		// A repaired server rejects the old token too, and only a login can show the difference.
		if r.rank != rankToken {
			r.rank = rankQuarantined
		}
	}
	// Keep the idle connections if the caller gave up early, or if only this connection failed while
	// later requests succeeded.
	outcome := c.breakerOutcome(info, r.err)
	keep := errors.Is(outcome, errInconclusive) || errors.Is(outcome, errUnreachable) && t.hasServedSince(info.start)
	reconnected := r.reconnect && !keep && t.tryReconnect()
	r.repeat = r.repeat && reconnected
	return r
}

// sendTo sends m to one address, and once more on a new connection if the retry policy allows it.
func (c *Conn) sendTo(ctx context.Context, info callInfo, m message, t *target) ([]byte, error) {
	if info.op.isLogin() {
		t.closeIdleConnections() // a login is not resent, so avoid connections that may be dead
	}
	response, err := c.roundTrip(ctx, info, m, t)
	if shouldResend(info.op, err) && ctx.Err() == nil {
		t.closeIdleConnections()
		return c.roundTrip(ctx, info, m, t)
	}
	return response, err
}

// roundTrip sends one HTTP request, using a dedicated transport if m has a client certificate.
func (c *Conn) roundTrip(ctx context.Context, info callInfo, m message, t *target) ([]byte, error) {
	if info.op.readsMetadata() {
		m.minIndex = c.minIndex.Load()
	}
	r := c.newRequest(ctx, m, t)
	if r.Body != nil {
		defer r.Body.Close()
	}
	if m.certificate.pair == nil {
		return c.doRequest(t.transport, info, m, t, r)
	}
	transport, offer, err := c.newLoginTransport(info, t, m.certificate)
	if err != nil {
		return nil, err
	}
	defer transport.CloseIdleConnections()
	response, err := c.doRequest(transport, info, m, t, r)
	return response, offer.annotateLoginError(err)
}

// doRequest sends r over transport and reads the response up to its size limit.
func (c *Conn) doRequest(transport http.RoundTripper, info callInfo, m message, t *target, r *http.Request) ([]byte, error) {
	// Unlike http.Client, RoundTrip does not follow redirects or include the URL in errors.
	start := time.Now()
	resp, err := transport.RoundTrip(r)
	if err != nil {
		f := info.transportFailure(err)
		if transport == t.transport && f.Cause == fault.ConnectionFailed && !isConnectError(err) {
			f.Err = errConnectionLost
		}
		return nil, f
	}
	t.lastLatency.Store(int64(time.Since(start)))
	defer resp.Body.Close()
	if resp.StatusCode < 200 {
		// The body of a 101 response is the raw connection, and reading it would ignore the
		// deadline.
		return nil, info.statusFailure(resp.StatusCode, nil)
	}

	ok := resp.StatusCode < 300
	limit := int64(maxErrorBytes)
	if ok {
		limit = info.op.responseLimit()
	}
	body, err := readAll(resp.Body, limit)
	switch {
	case errors.Is(err, errTooLarge):
		f := fault.New(fault.Unavailable, info.op.Description(), fmt.Sprintf("the response exceeds %d bytes", limit),
			"check that openbao.address points to OpenBao")
		f.HTTPStatus = resp.StatusCode
		return nil, f
	case err != nil:
		return nil, info.transportFailure(err)
	case ok && m.minIndex != nil && parseIndex(resp.Header).isBefore(m.minIndex):
		return nil, &fault.Error{Cause: fault.Unavailable, Op: info.op.Description(), Err: ErrStaleServer,
			Detail:   "the server lags behind the rest of the cluster",
			NextStep: "see its log, and remove it from openbao.address if it left the cluster"}
	case !ok:
		return nil, info.statusFailure(resp.StatusCode, body)
	case info.op.grantsToken():
		t.authIndex.Store(parseIndex(resp.Header))
	case m.forward:
		if index := parseIndex(resp.Header); m.minIndex.isBefore(index) {
			c.minIndex.CompareAndSwap(m.minIndex, index)
		}
	}
	t.lastSuccessStart.Store(int64(start.Sub(epoch)))
	return body, nil
}
