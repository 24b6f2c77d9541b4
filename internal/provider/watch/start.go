package watch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/provider/backoff"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/provider/transit"
)

// StartError reports why the provider failed to start.
type StartError struct {
	// Reason is the first reason code.
	Reason status.Reason
	// Permanent is true if retrying cannot succeed.
	Permanent bool
	Err       error
}

func (e *StartError) Error() string {
	return fmt.Sprintf("startup: %s: %v", e.Reason, e.Err)
}

// Unwrap returns the underlying error.
func (e *StartError) Unwrap() error { return e.Err }

// maxStartupDelay caps the backoff between startup attempts, so that the provider is ready soon
// after an outage ends. If OpenBao limits the request rate, the cap is status.probeInterval.
const maxStartupDelay = 5 * time.Second

// startupProgress lets a startup attempt continue where the previous one failed.
type startupProgress struct {
	// step describes the running step for the timeout error.
	step string
	// confirmedAt is the time of the last ConfirmKey call, which costs a login or renewal.
	confirmedAt time.Time
	// key is the result of the read that started at keyReadAt.
	key       transit.Key
	keyReadAt time.Time
}

// Start loads or bootstraps the registry and probes until the provider can serve. The delay between
// attempts starts at retry and grows with jitter. Start gives up after grace, unless grace is 0. It
// returns ctx.Err() if ctx is canceled, and a *StartError on timeout or on a permanent error such as
// a fingerprint mismatch. Decrypt works as soon as the state or the key has been read. See
// docs/design/kms-service.md.
//
// If finishStartup is not nil, Start calls it once after the probes pass, for example to bind the
// KMS socket, and returns its error. A new registry is saved only afterward, so that a failed
// startup does not tie the node to an incorrect configuration. If the key contradicts the pin, Start
// calls finishStartup at once and no longer gives up.
func (w *Watcher) Start(ctx context.Context, grace, retry time.Duration, finishStartup func() error) (err error) {
	w.discoveries.open(ctx)
	defer func() {
		if err != nil {
			w.discoveries.close()
		}
	}()
	finish := func() error { return nil }
	if finishStartup != nil {
		finish = sync.OnceValue(finishStartup)
	}
	var deadline time.Time
	if grace > 0 {
		deadline = time.Now().Add(grace)
	}
	delays := backoff.Backoff{Initial: retry}
	for {
		err := w.attemptStartup(ctx, deadline, finish)
		failure, ok := errors.AsType[*StartError](err)
		if !ok || failure.Permanent {
			return err
		}
		if failure.Reason == status.PinMismatch {
			// Only an administrator can resolve this. Exiting would stop Decrypt in the meantime.
			if err := finish(); err != nil {
				return err
			}
			grace, deadline = 0, time.Time{}
		}
		delays.Max = max(retry, min(maxStartupDelay, w.opts.ProbeInterval))
		if classOf(failure) == fault.ClassOpenBaoRateLimited {
			delays.Max = max(retry, w.opts.ProbeInterval)
		}
		delay := delays.Next()
		if grace > 0 {
			// The last attempt runs at the deadline, so that the error describes the current failure.
			if delay = min(delay, time.Until(deadline)); delay <= 0 {
				failure.Err = fmt.Errorf("not ready within bootstrap.graceTimeout %s: %w", grace, failure.Err)
				return failure
			}
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// attemptStartup runs the remaining startup steps. deadline is zero if startup has no time limit.
func (w *Watcher) attemptStartup(ctx context.Context, deadline time.Time, finish func() error) error {
	if err := w.lock(ctx); err != nil {
		return err
	}
	defer w.unlock()
	if err := w.loadState(); err != nil {
		return err
	}
	w.publish()

	probeCtx := ctx
	if !deadline.IsZero() {
		var cancel context.CancelFunc
		probeCtx, cancel = context.WithTimeout(ctx, max(time.Until(deadline), w.opts.DiscoveryTimeout))
		defer cancel()
	}
	w.runStartupProbes(probeCtx)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case probeCtx.Err() != nil:
		return w.unfinishedStepError()
	}
	err := w.checkStartup()
	if err == nil {
		err = finish()
	}
	if err == nil && w.registry == nil {
		err = w.saveInitialRegistry()
	}
	if w.persistence.Reason == status.StateConflict {
		// Without a deadline, the socket is already bound and exiting would stop Decrypt.
		return &StartError{status.StateConflict, !deadline.IsZero(), w.persistenceErr}
	}
	return err
}

// runStartupProbes runs the metadata probe and then the deep probe. After a transient failure, it
// reuses recent results, so that providers that share a rate limit quota make progress.
func (w *Watcher) runStartupProbes(ctx context.Context) {
	resume := isTransient(cmp.Or(w.metadataErr, w.deepErr)) && w.isRecent(w.progress.keyReadAt) && len(w.claims.list()) == 0
	if !resume {
		w.progress.keyReadAt = time.Time{}
	}
	if !resume || w.metadata.Reason != "" {
		w.runMetadataProbe(ctx)
		if ctx.Err() != nil {
			return
		}
		w.publish()
	}
	if r := cmp.Or(w.registry, w.initial); r != nil && w.metadata.Reason == "" && !w.isActiveKeyVerified() {
		w.progress.step = stepRoundTrip
		w.runDeepProbe(ctx, r.Active())
		w.publish()
	}
}

// isTransient reports whether err is a failed request that is unrelated to the key.
func isTransient(err error) bool {
	switch classOf(err) {
	case fault.ClassOpenBaoRateLimited, fault.ClassOpenBaoUnavailable, fault.ClassTimeout:
		return true
	}
	return false
}

// isRecent reports whether startup may still rely on a step that ran at the given time. The limit
// is longer than the backoff, and short enough that Status is not stale before the next probe.
func (w *Watcher) isRecent(at time.Time) bool {
	return time.Since(at) < min(2*w.opts.ProbeInterval, (w.opts.MaxStaleness-w.opts.ProbeInterval)/2)
}

// readStartupMetadata is like readMetadata, but stops at the first failed request and keeps the key
// for the next attempt. It also returns the time at which the key was read.
func (w *Watcher) readStartupMetadata(ctx context.Context) (md registry.Metadata, readAt time.Time, err error) {
	p := &w.progress
	if p.keyReadAt.IsZero() {
		p.step, readAt = stepReadKey, time.Now()
		if p.key, err = w.readKey(ctx); err != nil {
			return md, readAt, err
		}
		p.keyReadAt = readAt
		w.publish() // Decrypt needs none of the remaining steps.
	}
	p.step = stepReadUpsert
	if w.upsertDisabled, err = w.readUpsertDisabled(ctx); err != nil {
		return md, p.keyReadAt, err
	}
	return p.key.Metadata(), p.keyReadAt, w.checkKeySettings(p.key, w.upsertDisabled)
}

// Startup steps that wait for OpenBao.
const (
	stepReadKey    = "logging in and reading the key's metadata"
	stepReadUpsert = "reading the mount's upsert setting"
	stepReadClock  = "reading OpenBao's clock from sys/health"
	stepRoundTrip  = "running the first deep probe"
)

// unfinishedStepError names the step that the deadline interrupted.
func (w *Watcher) unfinishedStepError() error {
	reason := status.MetadataUnverified
	if w.progress.step == stepRoundTrip {
		reason = status.DeepProbePending
	}
	return &StartError{reason, false, fmt.Errorf("received no response while %s; check connectivity to openbao.address", w.progress.step)}
}

// loadState loads the registry unless it is loaded. Invalid state files are a permanent error,
// because they may record retirements that Decrypt must respect.
func (w *Watcher) loadState() error {
	if w.loaded {
		return nil
	}
	stored, err := w.opts.Store.Load(w.opts.Fingerprint)
	saveFailed := problem.HasCode(err, store.SaveFailed)
	if err != nil && !saveFailed {
		return &StartError{status.StateUnavailable, true, err}
	}
	w.registry, w.startedWithoutState = stored, stored == nil
	w.loaded = stored != nil || !saveFailed
	switch {
	case stored == nil && w.opts.RequireState:
		return &StartError{status.StateUnavailable, true, status.StateRequired()}
	case !w.loaded: // The directory is empty and not writable yet.
		w.persistence, w.persistenceErr = status.Persistence{Reason: status.StateSaveFailed}, err
		w.logPersistenceError(status.StateSaveFailed, err)
	case saveFailed:
		w.recordPersistenceError(err) // Decrypt works, but Encrypt fails until the save completes.
	case stored != nil:
		w.markPersisted()
	}
	return nil
}

// checkStartup returns the error that prevents serving, or nil. With a persisted registry, a
// blocked active version or a failed save disables Encrypt but does not prevent startup, because
// both can last a long time and existing data must remain decryptable.
func (w *Watcher) checkStartup() error {
	switch {
	case w.persistence.Reason == status.StateConflict, w.persistence.Reason != "" && w.registry == nil:
		return &StartError{w.persistence.Reason, false, w.persistenceErr}
	case w.metadata.Reason == status.EncryptionBlocked:
		return nil // The deep probe would fail for the same reason.
	case w.metadata.Reason != "":
		return &StartError{w.metadata.Reason, false, w.metadataErr}
	case w.deep.Reason != "":
		return &StartError{w.deep.Reason, false, w.deepErr}
	}
	return nil
}

// saveInitialRegistry persists the bootstrapped registry as the last step of startup.
func (w *Watcher) saveInitialRegistry() error {
	defer w.publish()
	if err := w.opts.Store.Save(w.initial); err != nil {
		w.recordPersistenceError(err)
		w.opts.Store.Withdraw() // Bootstrap again later, because the key may be rotated in the meantime.
		return &StartError{w.persistence.Reason, false, err}
	}
	w.registry, w.initial = w.initial, nil
	w.markPersisted()
	w.logRegistryCreated()
	w.logImpliedRetirement()
	return nil
}
