package framework

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	// startTimeout limits a server's startup. Next to several test nodes, an API server has needed more
	// than 90 seconds instead of its usual 3.
	startTimeout = 3 * time.Minute
	pollInterval = 25 * time.Millisecond
)

// waitUntil polls condition until it returns nil. It returns an *ExitedError if p is non-nil and
// exits. A timeout or cancellation error wraps the last error from condition.
func waitUntil(ctx context.Context, p *Process, description string, condition func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	var exited <-chan struct{}
	if p != nil {
		exited = p.Done()
	}
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		err := condition(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-exited:
			return p.newExitedError()
		case <-ctx.Done():
			err = fmt.Errorf("waiting until %s: %w; last error: %w", description, ctx.Err(), err)
			if p != nil {
				err = fmt.Errorf("%w\nlast log lines of %s:\n%s", err, p.name, LastLines(p.Logs(), 25))
			}
			return err
		case <-ticker.C:
		}
	}
}

func isAddressInUse(err error) bool {
	var exited *ExitedError
	return errors.As(err, &exited) && strings.Contains(exited.Logs, "address already in use")
}
