package rewrite

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	// unavailableTimeout is how long to wait for an unavailable API server.
	unavailableTimeout = 2 * time.Minute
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
		case isNoSpace(err):
			return ErrNoSpaceAlarm
		case ready && (isRejection(err) || time.Since(start) > unavailableTimeout):
			return err
		}
		if err := r.waitUntilReady(ctx, isRejection(err)); err != nil {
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

// waitUntilReady polls /readyz, which includes the KMS provider checks. Unless immediate is set, it
// waits before the first request.
func (r *Rewriter) waitUntilReady(ctx context.Context, immediate bool) error {
	for start := time.Now(); ; immediate = false {
		if !immediate {
			r.setState(WaitingForAPIServer)
			if err := sleep(ctx, retryInterval); err != nil {
				return err
			}
		}
		var status int
		result := r.server.Discovery().RESTClient().Get().AbsPath("/readyz").MaxRetries(0).Do(ctx).StatusCode(&status)
		// Treat other client errors as ready: RBAC or a proxy may block access to /readyz.
		if status != 0 && status < http.StatusInternalServerError && status != http.StatusTooManyRequests {
			return nil
		}
		if time.Since(start) > unavailableTimeout {
			// Do not wrap the error, or callers would mistake it for the response to their request.
			//nolint:errorlint // Callers must not treat this as an API error about one object.
			return fmt.Errorf("the API server was not ready for %s: %v", unavailableTimeout, result.Error())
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
