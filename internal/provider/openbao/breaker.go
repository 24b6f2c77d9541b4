package openbao

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sony/gobreaker/v2"

	"github.com/baokms/baokms/internal/provider/fault"
)

// Circuit breaker parameters (docs/design/openbao.md). They are not configurable because tuning
// them gains little and a wrong value is harmful.
const (
	// breakerFailures is the number of consecutive failures that open the breaker. A control plane
	// rarely has more than a few concurrent calls, so with a higher threshold every caller would
	// time out first. A threshold of one or two would trip when a load balancer drops a connection.
	breakerFailures = 5
	// breakerCoolDown is how long the breaker stays open. It is short because it extends every
	// outage, and because a metadata probe that hits an open breaker waits 30s for its next run.
	// One trial request per second is negligible load for a recovering server.
	breakerCoolDown = time.Second
	// An expired caller deadline counts as a failure if the caller waited for at least
	// min(openbao.timeout/failureWaitDivisor, maxFailureWait). This lets the breaker open even when
	// the API server's timeout is much shorter than openbao.timeout.
	failureWaitDivisor = 2
	maxFailureWait     = time.Second
	// A cancellation within deadlineSlack of the deadline is treated as an expired deadline,
	// because a gRPC server can observe a client's deadline as either error.
	deadlineSlack = 50 * time.Millisecond
)

// Outcomes reported to the circuit breaker. A nil outcome means that OpenBao responded.
var (
	errUnreachable  = errors.New("OpenBao could not be reached")
	errInconclusive = errors.New("the caller gave up before the outcome was known")
)

// breaker makes data and probe requests fail fast while OpenBao is unreachable. It is safe for
// concurrent use.
type breaker struct {
	circuit *gobreaker.TwoStepCircuitBreaker[struct{}]
	// lastFailure is the most recently counted failure.
	lastFailure atomic.Pointer[fault.Error]
}

func newBreaker() *breaker {
	return &breaker{circuit: gobreaker.NewTwoStepCircuitBreaker[struct{}](gobreaker.Settings{
		MaxRequests: 1,
		Timeout:     breakerCoolDown,
		ReadyToTrip: func(c gobreaker.Counts) bool { return c.ConsecutiveFailures >= breakerFailures },
		IsExcluded:  func(err error) bool { return errors.Is(err, errInconclusive) },
	})}
}

// newOpenError returns the error for a request that the breaker rejected. It includes the last
// failure, which is the problem that the operator has to fix.
func (b *breaker) newOpenError(info callInfo) *fault.Error {
	f := fault.New(fault.BreakerOpen, info.op.Description(), "no request was sent", "")
	if last := b.lastFailure.Load(); last != nil {
		f.Detail += "; last failure: " + last.Cause.Text()
		if last.Detail != "" {
			f.Detail += ": " + last.Detail
		}
		f.NextStep = last.NextStep
	}
	return f
}

// BreakerState returns the state of the circuit breaker: 0 for closed, 1 for half-open (a trial
// request is allowed or running) and 2 for open (calls fail with fault.BreakerOpen).
func (c *Conn) BreakerState() int { return int(c.breaker.circuit.State()) }

// sendWithBreaker sends a data or probe request if the breaker allows it, and records one outcome
// regardless of how many addresses were tried. Rejected requests are not reported to the observer.
// Logins and renewals bypass the breaker.
func (c *Conn) sendWithBreaker(ctx context.Context, cancel context.CancelFunc, info callInfo, m message) ([]byte, error) {
	done, breakerErr := c.breaker.circuit.Allow()
	if breakerErr != nil {
		if ctxErr := contextError(info.callerCtx); ctxErr != nil {
			return nil, info.wrapContextError(ctxErr)
		}
		return nil, c.breaker.newOpenError(info)
	}
	// Record an outcome even on a panic. An unfinished trial would leave the breaker half-open
	// forever.
	outcome := errUnreachable
	defer func() { done(outcome) }()

	response, err := c.sendHedged(ctx, cancel, info, m)
	outcome = c.breakerOutcome(info, err)
	if errors.Is(outcome, errUnreachable) {
		c.breaker.lastFailure.Store(c.sharedFailure(info, err))
	}
	c.reportResult(info, c.extractRequestID(info, response), err)
	return response, err
}

// breakerOutcome maps the result of a request to a circuit breaker outcome. Any complete HTTP
// response, regardless of its status, shows that OpenBao is reachable.
func (c *Conn) breakerOutcome(info callInfo, err error) error {
	if err == nil {
		return nil
	}
	switch fault.CauseOf(err) {
	case fault.TLSFailed, fault.DNSFailed, fault.ConnectionFailed, fault.TimedOut:
		return errUnreachable
	case fault.TPMFailed:
		return errInconclusive
	case fault.DeadlineExceeded:
		return c.deadlineOutcome(info)
	case fault.Canceled:
		if d, ok := info.callerCtx.Deadline(); ok && time.Until(d) <= deadlineSlack {
			return c.deadlineOutcome(info)
		}
		return errInconclusive
	}
	return nil
}

// deadlineOutcome returns the breaker outcome of a request whose caller's deadline expired.
func (c *Conn) deadlineOutcome(info callInfo) error {
	if time.Since(info.start) >= min(c.timeout/failureWaitDivisor, maxFailureWait) {
		return errUnreachable
	}
	return errInconclusive
}

// sharedFailure converts err to the failure that is reported to later callers while the breaker is
// open. Context errors become a timeout because they apply only to the original caller.
func (c *Conn) sharedFailure(info callInfo, err error) *fault.Error {
	var f *fault.Error
	if !errors.As(err, &f) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return fault.New(fault.TimedOut, info.op.Description(), "", "check the network path and OpenBao's load")
	}
	return f
}
