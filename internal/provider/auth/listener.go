package auth

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/tpm"
)

// ListenerCertificate is the certificate in openbao.clientCertFile, for a listener that requires
// one on every connection. It is independent of the auth method, and safe for concurrent use.
type ListenerCertificate struct {
	pair keyPair
	log  *slog.Logger

	// mu guards the fields below.
	mu          sync.Mutex
	lastValid   openbao.ClientCertificate
	lastFailure string
}

// NewListenerCertificate returns the configured certificate without reading any files, or nil if
// there is none. device signs for a key file of package tpm. log, if not nil, receives the
// openbao.client_certificate event.
func NewListenerCertificate(c config.OpenBao, device *tpm.Device, log *slog.Logger) *ListenerCertificate {
	if c.ClientCertFile == "" {
		return nil
	}
	return &ListenerCertificate{pair: newListenerPair(c, device), log: log}
}

// Load reads and validates the files. If they are unusable, as in the middle of a replacement, it
// returns the last valid certificate, if any, together with a *fault.Error.
func (l *ListenerCertificate) Load() (openbao.ClientCertificate, error) {
	certificate, _, err := l.pair.loadCertificate(time.Now())
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.lastValid, l.lastFailure = certificate, ""
		return certificate, nil
	}
	// The error's own text speaks of a failed login, which this is not.
	if f, ok := errors.AsType[*fault.Error](err); ok && l.log != nil && f.Detail != l.lastFailure {
		l.lastFailure = f.Detail
		l.log.Warn("openbao.client_certificate", slog.String("error", f.Detail), slog.String("next_step", f.NextStep))
	}
	return l.lastValid, err
}
