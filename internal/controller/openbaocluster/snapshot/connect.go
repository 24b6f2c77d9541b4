package snapshot

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/go-logr/logr"
)

// A network plugin or a mesh sidecar can admit a new pod's connections late. A retry of the Job would
// not help, because it creates another new pod.
const (
	connectTimeout  = time.Minute
	connectInterval = time.Second
)

// errNoLeader is temporary during an election.
var errNoLeader = errors.New("the cluster has no leader")

// isConnectionError reports whether a request received no response. A rejected certificate does not
// count, because waiting does not change it.
func isConnectionError(err error) bool {
	_, isNetworkError := errors.AsType[*net.OpError](err)
	timeout, canTimeOut := errors.AsType[net.Error](err)
	return isNetworkError || canTimeOut && timeout.Timeout() || errors.Is(err, io.EOF)
}

// retryFirstRequest repeats request for up to connectTimeout while it cannot connect or finds no leader.
// It returns the last error.
func retryFirstRequest(ctx context.Context, request func() error) error {
	for deadline := time.Now().Add(connectTimeout); ; {
		err := request()
		if !isConnectionError(err) && !errors.Is(err, errNoLeader) || time.Now().After(deadline) {
			return err
		}
		logr.FromContextOrDiscard(ctx).Info("Waiting for a connection", "cause", err.Error())
		select {
		case <-ctx.Done():
			return err
		case <-time.After(connectInterval):
		}
	}
}
