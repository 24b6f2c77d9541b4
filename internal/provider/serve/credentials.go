package serve

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/baokms/baokms/internal/provider/auth"
	"github.com/baokms/baokms/internal/provider/expiry"
)

// expiryLogInterval is the minimum time between two warnings about one credential. It also applies
// across replacements, so a short-lived credential that is always renewed late cannot flood the log.
const expiryLogInterval = time.Hour

// watchCredentials reads the validity of the credential files now and after each probe interval,
// independently of logins. The returned function stops its goroutine and waits for it.
func (p *provider) watchCredentials(ctx context.Context) (stop func()) {
	w := &credentialWatcher{log: p.log, loggedAt: map[string]time.Time{}}
	refresh := func() { p.current.SetCredentials(w.update(auth.ReadValidity(p.config), time.Now())) }
	refresh()
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		ticker := time.NewTicker(time.Duration(p.config.Status.ProbeInterval))
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				refresh()
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// credentialWatcher remembers the credentials and logs their warnings. It is not safe for concurrent
// use.
type credentialWatcher struct {
	log   *slog.Logger
	known []expiry.Credential
	// loggedAt holds the time of the last warning for each field.
	loggedAt map[string]time.Time
}

// update returns the credentials that were just read, and the last known state of any others. A
// file that has become unreadable therefore does not end its warning.
func (w *credentialWatcher) update(read []expiry.Credential, now time.Time) []expiry.Credential {
	for _, last := range w.known {
		if !slices.ContainsFunc(read, func(c expiry.Credential) bool { return c.Field == last.Field }) {
			read = append(read, last)
		}
	}
	w.known = read
	for _, c := range w.known {
		if warning := c.Warning(now); warning != nil && now.Sub(w.loggedAt[c.Field]) >= expiryLogInterval {
			w.loggedAt[c.Field] = now
			w.log.Warn("auth.expiry", slog.String("reason", warning.Summary), slog.String("next_step", warning.NextStep))
		}
	}
	return w.known
}
