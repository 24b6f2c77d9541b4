package rewrite

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/baokms/baokms/internal/apiserver/probe"
)

const (
	// unavailableTimeout is how long to wait for an unavailable API server.
	unavailableTimeout = 2 * time.Minute
	// outageTimeout is how long to wait for a KMS provider that is unavailable while its health check passes.
	outageTimeout = 30 * time.Second
	// retryInterval is the time between checks for API server readiness or etcd compaction.
	retryInterval = time.Second
)

// callWithRetry retries call until it succeeds or is rejected after a successful readiness check.
// An API server that is starting or stopping rejects requests that it would otherwise allow.
func (r *Rewriter) callWithRetry(ctx context.Context, call func() error) error {
	start := time.Now()
	for ready := false; ; ready = true {
		err := call()
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, ErrUnhealthy), errors.Is(err, probe.ErrMalformedMetrics):
			return err
		case isNoSpace(err):
			return ErrNoSpaceAlarm
		}
		isRejected := isRejection(err) && !r.isBriefOutage(err)
		if ready && (isRejected || time.Since(start) > unavailableTimeout) {
			return err
		}
		if err := r.waitUntilReady(ctx, err, isRejected); err != nil {
			return err
		}
	}
}

// isRejection reports whether the API server evaluated and rejected the request, as opposed to
// being overloaded or unavailable.
func isRejection(err error) bool {
	var apiStatus apierrors.APIStatus
	if !errors.As(err, &apiStatus) {
		return false
	}
	switch apiStatus.Status().Code {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return false
	}
	return true
}

// providerOutage matches the errors of a KMS provider that could not answer. The API server reports them
// as a corrupt object, so only the text identifies them.
var providerOutage = regexp.MustCompile(`DEK, error: rpc error: code = (Unavailable|DeadlineExceeded|ResourceExhausted)`)

// decryptionFailure matches the errors for an object whose provider or local key is not configured, or whose
// KMS provider has not decrypted it.
var decryptionFailure = regexp.MustCompile(`no matching prefix found|no matching key was found|` +
	`identity transformer tried to read encrypted data|failed to decrypt DEK`)

// isUndecryptable reports whether the API server lacks the provider or the key of a stored object. A watch
// cache repeats its last error after a repair, but that response is not a rejection.
func isUndecryptable(err error) bool {
	return isRejection(err) && decryptionFailure.MatchString(err.Error()) && !providerOutage.MatchString(err.Error())
}

// isBriefOutage reports whether err belongs to a provider's outage that is younger than outageTimeout. All
// workers share that time, so that a rescue during a lasting outage does not wait for each object.
func (r *Rewriter) isBriefOutage(err error) bool {
	if !providerOutage.MatchString(err.Error()) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Sub(r.outageSeenAt) > outageTimeout {
		r.outageStartedAt = now
	}
	r.outageSeenAt = now
	return now.Sub(r.outageStartedAt) < outageTimeout
}

// waitUntilReady polls /readyz after a request has failed with cause. Unless immediate is set, it
// waits before the first poll. It returns ErrUnhealthy instead of waiting for a KMS provider.
func (r *Rewriter) waitUntilReady(ctx context.Context, cause error, immediate bool) error {
	for start := time.Now(); ; immediate = false {
		if !immediate {
			r.setState(WaitingForAPIServer)
			if err := sleep(ctx, retryInterval); err != nil {
				return err
			}
		}
		readiness, err := r.server.ReadReadiness(ctx)
		switch {
		case probe.IsDenied(err), apierrors.IsUnauthorized(err), err == nil && len(readiness.FailedChecks) == 0:
			return nil // RBAC or a proxy may block access to /readyz
		case err == nil:
			if r.options.AllowPlaintext && readiness.FailsOnlyKMSChecks() {
				return nil // the health check before the next patch decides
			}
			if err := r.checkHealthIfDue(ctx); errors.Is(err, ErrUnhealthy) {
				return err
			}
			if isUndecryptable(cause) {
				return nil // an API server that has started with unreadable Secrets never becomes ready
			}
			err = fmt.Errorf("these checks fail: %s; the request had failed with: %w", strings.Join(readiness.FailedChecks, ", "), cause)
		}
		if time.Since(start) > unavailableTimeout {
			// Do not wrap the error, or callers would mistake it for the response to their request.
			//nolint:errorlint // Callers must not treat this as an API error about one object.
			return fmt.Errorf("the API server was not ready for %s: %v", unavailableTimeout, err)
		}
	}
}

// isNoSpace reports whether etcd rejected a write because of its quota. The API server forwards
// etcd's message without a reason code, so only the text identifies this error.
func isNoSpace(err error) bool {
	return strings.Contains(err.Error(), "mvcc: database space exceeded")
}

func sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(duration):
		return nil
	}
}
