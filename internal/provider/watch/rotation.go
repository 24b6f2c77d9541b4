package watch

import (
	"context"
	"time"

	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/store"
)

// applyMetadata applies fresh metadata to the registry and returns any validation error. Save
// failures are recorded in w.persistence instead of being returned.
func (w *Watcher) applyMetadata(ctx context.Context, md registry.Metadata) error {
	now := time.Now().Unix()
	switch {
	case !w.loaded:
		return nil
	case w.opts.Store.Attempt() != nil:
		return w.recoverAndValidate(ctx, md)
	case w.registry == nil:
		return w.bootstrap(ctx, md, now)
	}
	if err := w.opts.Store.Verify(); err != nil {
		w.recordPersistenceError(err)
		return w.registry.Validate(md, w.opts.Rules)
	}
	w.markPersisted()
	w.logPersistenceRecovered()

	next, change, err := w.registry.Observe(md, w.opts.Rules, now)
	if err != nil {
		return err
	}
	if change.NeedsSave() && w.saveRegistry(next, change) != nil {
		return nil
	}
	w.updateActivationDeadline(ctx, md)
	w.promoteIfReady(ctx, md)
	return nil
}

// recoverAndValidate retries the outstanding save and validates the registry against md. It may
// start the activation delay, but it neither records an observation nor promotes.
func (w *Watcher) recoverAndValidate(ctx context.Context, md registry.Metadata) error {
	recovered := w.retrySave()
	if w.registry == nil {
		return nil // The first save is still failing.
	}
	if err := w.registry.Validate(md, w.opts.Rules); err != nil {
		return err
	}
	if recovered {
		w.updateActivationDeadline(ctx, md)
	}
	return nil
}

// checkEncryptionAllowed returns an error if md, which is valid for the registry, must nevertheless
// stop Encrypt. That makes the provider unhealthy, but stops neither Decrypt nor a rotation. Probes
// and discoveries both call it after their transition, which may have changed the active version.
func (w *Watcher) checkEncryptionAllowed(md registry.Metadata) error {
	if w.registry != nil && w.registry.EncryptionBlocked(md) {
		return status.Problem(status.EncryptionBlocked, "")
	}
	return w.checkEvidence(md)
}

// bootstrap creates generation 1 for a node without state. Start probes and saves it later.
func (w *Watcher) bootstrap(ctx context.Context, md registry.Metadata, now int64) error {
	w.progress.step = stepReadClock
	if at := w.opts.Clock(ctx); !at.IsZero() {
		md.ServerTimeUnix = at.Unix()
	} else if md.IsLatestUnsettled(w.opts.Rules, now) {
		// The new version could bypass the activation delay, and the old one could revert the key_id.
		return problem.New(string(status.MetadataUnverified),
			"the key was rotated recently, and selecting the active version requires OpenBao's clock",
			"make sys/health reachable at openbao.address")
	}
	w.persistence, w.persistenceErr = status.Persistence{}, nil // nothing was written yet
	first, err := registry.Bootstrap(w.opts.Scope, w.opts.Fingerprint, md, w.opts.Rules, now)
	if err != nil {
		return err
	}
	w.initial = first
	if p := first.Pending(); p != nil {
		w.pendingAtBootstrap = p.KeyID
	}
	return nil
}

// saveRegistry persists next and makes it current. On failure, w.registry is unchanged and the
// store keeps the attempted registry. A full state file stops rotations but does not affect health.
func (w *Watcher) saveRegistry(next *registry.Registry, change registry.Change) error {
	err := w.opts.Store.Save(next)
	switch {
	case problem.HasCode(err, store.Full):
		w.logRegistryFull(err)
		return &reasonError{status.StateUnavailable, err}
	case err != nil:
		w.attempted = change
		w.recordPersistenceError(err)
		return err
	}
	previous := w.registry
	w.registry = next
	w.markPersisted()
	w.logChange(previous, next, change)
	return nil
}

// markPersisted records that the state file and the checkpoint match w.registry.
func (w *Watcher) markPersisted() {
	w.persistence, w.persistenceErr = status.Persistence{ConfirmedAt: time.Now()}, nil
}

// recordPersistenceError records a failed save, a conflict or unreadable state.
//
// Under the observation-only exception, the provider stays healthy if only an observation is
// unsaved and both files match the last confirmed save. The status view enforces the remaining
// conditions: valid metadata and a successful deep probe. See "When a save fails" in
// docs/design/registry.md.
func (w *Watcher) recordPersistenceError(err error) {
	reason := status.StateSaveFailed
	attempt := w.opts.Store.Attempt()
	switch {
	case problem.HasCode(err, store.Conflict):
		reason = status.StateConflict
	case attempt == nil:
		reason = status.StateUnavailable
	case w.registry != nil && w.registry.IsObservationOnly(attempt) && w.opts.Store.Verify() == nil:
		reason = ""
		w.persistence.ConfirmedAt = time.Now()
	}
	w.persistence.Reason, w.persistence.Degraded, w.persistenceErr = reason, attempt != nil, err
	w.logPersistenceError(reason, err)
}

// retrySave retries the outstanding save and reports whether it succeeded.
func (w *Watcher) retrySave() bool {
	attempt := w.opts.Store.Attempt()
	if err := w.opts.Store.Retry(); err != nil {
		w.recordPersistenceError(err)
		return false
	}
	previous := w.registry
	w.registry, w.initial = attempt, nil
	w.markPersisted()
	// The activation delay must not include time before the save succeeded.
	w.activation = activation{}
	w.logSaveRecovered(previous, attempt, w.attempted)
	return true
}

// updateActivationDeadline starts the activation delay for a stable pending version unless it is
// already running, and clears the deadline if there is no such version. Only the metadata probe
// calls it, with validated metadata.
func (w *Watcher) updateActivationDeadline(ctx context.Context, md registry.Metadata) {
	p := w.registry.Pending()
	switch {
	case !w.registry.IsStable(w.opts.Rules) || md.Latest != p.TransitVersion:
		w.activation = activation{}
	case w.activation.keyID != p.KeyID:
		delay := w.remainingDelay(ctx, p)
		w.activation = activation{p.KeyID, time.Now().Add(delay)}
	}
}

// remainingDelay returns the activation delay for p. A node that started without state subtracts
// the age of a version that its peers saw before it did. Otherwise it would fall behind them by up
// to the full delay.
func (w *Watcher) remainingDelay(ctx context.Context, p *registry.Entry) time.Duration {
	_, claimed := w.evidence[p.KeyID]
	restored := claimed && w.reliesOnEvidence()
	if !w.startedWithoutState || !restored && p.KeyID != w.pendingAtBootstrap {
		return w.opts.ActivationDelay
	}
	age := w.opts.Clock(ctx).Sub(time.Unix(p.VersionCreatedAtUnix, 0)) // negative if the clock is unknown
	return max(0, w.opts.ActivationDelay-max(0, age))
}

// promotionAt returns the pending version's activation deadline, or the zero time if none is set.
func (w *Watcher) promotionAt() time.Time {
	if w.registry == nil || w.registry.Pending() == nil || w.activation.keyID != w.registry.Pending().KeyID {
		return time.Time{}
	}
	return w.activation.deadline
}

// hasDelayPassed reports whether the activation deadline belongs to p and has passed.
func (w *Watcher) hasDelayPassed(p *registry.Entry) bool {
	return p != nil && w.activation.keyID == p.KeyID && !time.Now().Before(w.activation.deadline)
}

// promoteIfReady promotes the pending version if all preconditions are met. After saving, it probes
// the new version while the old one still serves requests. The caller publishes the registry and
// the probe result together, even if the probe failed, because the persisted state is
// authoritative.
func (w *Watcher) promoteIfReady(ctx context.Context, md registry.Metadata) {
	p := w.registry.Pending()
	next, change, err := w.registry.Promote(md, w.opts.Rules, w.hasDelayPassed(p), time.Now().Unix())
	if err != nil || w.saveRegistry(next, change) != nil {
		return
	}
	w.activation = activation{}
	w.runDeepProbe(ctx, next.Active())
}
