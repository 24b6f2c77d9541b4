package watch

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/transit"
)

// runProbes runs the probes that are due. It publishes each result immediately, so that a slow deep
// probe does not delay the metadata result.
func (w *Watcher) runProbes(ctx context.Context, metadataDue, deepDue bool) {
	w.deepProbeRan = false
	if metadataDue {
		w.runMetadataProbe(ctx)
		if ctx.Err() != nil {
			return // Do not publish after cancellation.
		}
		w.publish()
	}
	// After a successful metadata probe, run the deep probe early if it previously failed or was
	// skipped, or if a recovered save changed the active version. A normal promotion runs its own.
	needed := metadataDue && w.metadata.Reason == "" && (w.deepProbeNeeded || !w.isActiveKeyVerified())
	if !deepDue && !needed || w.deepProbeRan {
		return
	}
	if !w.upsertDisabled {
		// An encrypt request could create a key (invariant 9 in docs/design/overview.md).
		w.deepProbeNeeded = true
		return
	}
	w.runDeepProbe(ctx, w.registry.Active())
	if ctx.Err() == nil {
		w.publish()
		w.checkPinnedMount(ctx)
	}
}

// isActiveKeyVerified reports whether the last deep probe succeeded for the active version. During
// bootstrap, it uses the registry that has not been saved yet.
func (w *Watcher) isActiveKeyVerified() bool {
	r := cmp.Or(w.registry, w.initial)
	return r != nil && w.deep.KeyID == r.Active().KeyID && w.deep.Reason == ""
}

// runMetadataProbe reads the key metadata and applies it to the registry. It changes nothing if ctx
// is canceled during the read.
func (w *Watcher) runMetadataProbe(ctx context.Context) {
	startedAt := time.Now()
	readAt := startedAt
	err := recoverPanic(func() (err error) {
		var md registry.Metadata
		if w.starting {
			md, readAt, err = w.readStartupMetadata(ctx)
		} else {
			md, err = w.readMetadata(ctx)
		}
		if err != nil || ctx.Err() != nil {
			return err
		}
		w.metadata.Seen, w.metadata.SeenAt = md, readAt
		if err := w.applyMetadata(ctx, md); err != nil {
			return err
		}
		return w.checkEncryptionAllowed(md)
	})
	if ctx.Err() != nil {
		return
	}
	if err == nil || reasonOf(err) == status.EncryptionBlocked {
		// Measure staleness from the start of the read. EncryptionBlocked still means that the
		// metadata is valid.
		w.metadata.ValidatedAt = readAt
	}
	w.recordMetadataResult(startedAt, err)
	w.recordProbeMetric()
	w.logProbe(probeMetadata, startedAt, w.metadata.Reason, w.metadata.Class, err)
}

// recoverPanic converts a panic into a probe error, so that a bug in a probe does not stop
// decryption. The panic value may contain secrets and is discarded.
func recoverPanic(probe func() error) (err error) {
	defer func() {
		if recover() != nil {
			err = fault.New(fault.Panicked, "probe", "", status.ReportDefect)
		}
	}()
	return probe()
}

// recordMetadataResult records the result of a metadata read. It leaves ValidatedAt unchanged, so
// that repeated failures make the status stale.
func (w *Watcher) recordMetadataResult(startedAt time.Time, err error) {
	w.metadata.ProbedAt = startedAt
	w.metadata.Reason, w.metadata.Class, w.metadataErr = "", fault.ClassNone, err
	w.metadata.Contradiction, _ = errors.AsType[*identity.Contradiction](err)
	if err != nil {
		w.metadata.Reason, w.metadata.Class = reasonOf(err), classOf(err)
	}
}

// recordProbeMetric counts the probe by its result, treating a failed save as a failure.
func (w *Watcher) recordProbeMetric() {
	outcome := w.metadata.Reason
	if outcome == "" {
		outcome = w.persistence.Reason
	}
	if outcome == "" && w.persistence.Degraded {
		outcome = status.StateSaveFailed
	}
	w.opts.Observer.MetadataObserved(string(cmp.Or(outcome, "ok")))
}

// readMetadata reads the key metadata and the mount's upsert setting and checks both against the
// required profile (docs/design/openbao.md). If the token appears to have lost its capabilities, it
// schedules a deep probe to confirm that.
func (w *Watcher) readMetadata(ctx context.Context) (registry.Metadata, error) {
	w.upsertDisabled = false
	var key transit.Key
	var disabled, denied bool
	errs := runStaggered(
		func() (err error) { key, err = w.readKey(ctx); return err },
		func() (err error) { disabled, err = w.readUpsertDisabled(ctx); return err },
		func() error { denied = w.opts.Transit.Denied(ctx); return nil },
	)
	if err := cmp.Or(errs[0], errs[1]); err != nil {
		return registry.Metadata{}, err
	}
	w.deepProbeNeeded = w.deepProbeNeeded || denied
	w.upsertDisabled = disabled
	return key.Metadata(), w.checkKeySettings(key, disabled)
}

func (w *Watcher) readUpsertDisabled(ctx context.Context) (bool, error) {
	disabled, err := w.opts.Transit.ReadUpsertDisabled(ctx)
	if err != nil {
		return false, &reasonError{requestFailureReason(err, status.UpsertCheckFailed), err}
	}
	return disabled, nil
}

// checkKeySettings returns an error if the key or its mount is not safe to encrypt with.
func (w *Watcher) checkKeySettings(key transit.Key, upsertDisabled bool) error {
	if !upsertDisabled {
		return problem.New(string(status.UpsertAllowed),
			"the Transit mount allows encrypt requests to create keys", "set disable_upsert to true in the mount's config/keys")
	}
	if violations := key.BlockingViolations(w.opts.AllowExportableKey); len(violations) > 0 {
		texts := make([]string, len(violations))
		for i, v := range violations {
			texts[i] = v.String()
		}
		profile := status.Problem(status.ProfileInvalid, "")
		return problem.New(profile.Code, profile.Summary+": "+strings.Join(texts, "; "), "")
	}
	return nil
}

// readKey reads the key metadata, keeps its versions for Decrypt and evaluates the waiting claims.
func (w *Watcher) readKey(ctx context.Context) (transit.Key, error) {
	claims := w.claims.list() // A later claim may name a version that is newer than the response.
	key, err := w.readCurrentKey(ctx)
	if err != nil {
		if key.Latest > 0 && key.Latest >= w.listed.Latest {
			w.listed = key.Metadata() // unverified, but Transit authenticates what it decrypts
		}
		return key, w.keyReadError(key, err)
	}
	if key.Latest < w.highestNewVersion(claims) {
		// Annotations are untrusted, so a failed confirmation must not make the provider unhealthy.
		if confirmed, err := w.opts.Transit.ConfirmKey(ctx); err == nil {
			key = confirmed
		} else {
			claims = nil
		}
	}
	w.listed = key.Metadata()
	w.evaluateClaims(claims, w.listed)
	w.updateWarning(&w.warnings.Profile, key.ProfileWarning())
	return key, nil
}

// readCurrentKey guards against stale data from a standby. It uses ConfirmKey during bootstrap and
// whenever a recorded version is missing.
func (w *Watcher) readCurrentKey(ctx context.Context) (transit.Key, error) {
	if w.registry == nil && !w.isRecent(w.progress.confirmedAt) {
		// Retries need no further renewal, because ReadKey rejects a response that predates it.
		w.progress.confirmedAt = time.Now()
		return w.opts.Transit.ConfirmKey(ctx)
	}
	key, err := w.opts.Transit.ReadKey(ctx)
	if err != nil || w.registry == nil {
		return key, err
	}
	if known := w.registry.Entries(); key.Latest < known[len(known)-1].TransitVersion {
		return w.opts.Transit.ConfirmKey(ctx)
	}
	return key, nil
}

// staggerDelay is the time to wait for a call before starting the next one concurrently.
const staggerDelay = 100 * time.Millisecond

// runStaggered runs all calls, waits for them and returns their errors in order. Each call starts
// when the previous one returns or after staggerDelay. Fast calls therefore share one connection
// and avoid extra TLS handshakes, while slow calls overlap. A call rejected by the circuit breaker
// is retried once, because another call may have closed the breaker.
func runStaggered(calls ...func() error) []error {
	errs := make([]error, len(calls))
	var wg sync.WaitGroup
	for i, call := range calls {
		done := make(chan struct{})
		wg.Go(func() {
			defer close(done)
			errs[i] = recoverPanic(call)
		})
		select {
		case <-done:
		case <-time.After(staggerDelay):
		}
	}
	wg.Wait()
	for i, call := range calls {
		if fault.CauseOf(errs[i]) == fault.BreakerOpen {
			errs[i] = recoverPanic(call)
		}
	}
	return errs
}

// runDeepProbe performs an encrypt and decrypt round trip with e and records the result, unless ctx
// is canceled.
func (w *Watcher) runDeepProbe(ctx context.Context, e *registry.Entry) {
	startedAt := time.Now()
	err := recoverPanic(func() error { return w.opts.Transit.RoundTrip(ctx, e.Binding) })
	if ctx.Err() != nil {
		return
	}
	w.deepProbeRan, w.deepProbeNeeded = true, false
	w.deep, w.deepErr = status.DeepProbe{KeyID: e.KeyID, ProbedAt: startedAt}, nil
	if err != nil {
		w.deep.Reason = requestFailureReason(err, deepReason(err))
		w.deep.Class = classOf(err)
		w.deepErr = err
	}
	w.logProbe(probeDeep, startedAt, w.deep.Reason, w.deep.Class, err)
}

// deepReason distinguishes an invalid round trip result from a failed request.
func deepReason(err error) status.Reason {
	switch fault.CauseOf(err) {
	case fault.ResponseOverLimit, fault.ResponseInvalid, fault.CiphertextRejected:
		return status.DeepProbeInvalid
	}
	return status.DeepProbeFailed
}

// keyReadError attaches a reason to a failed metadata read. If the server failed verification, its
// metadata may show the cause, such as a rollback. The registry explains more than the pin does.
func (w *Watcher) keyReadError(unverified transit.Key, err error) error {
	if fault.CauseOf(err) == fault.KeyUnverified && unverified.Latest > 0 && w.registry != nil {
		if invalid := w.registry.Validate(unverified.Metadata(), w.opts.Rules); invalid != nil {
			return invalid
		}
	}
	if contradiction, ok := errors.AsType[*identity.Contradiction](err); ok {
		return status.PinMismatchProblem(contradiction)
	}
	return &reasonError{requestFailureReason(err, status.MetadataReadFailed), err}
}

// requestFailureReason returns the specific reason for authentication, verification, key type and
// circuit breaker errors, and fallback for all others.
func requestFailureReason(err error, fallback status.Reason) status.Reason {
	switch fault.CauseOf(err) {
	case fault.LoginRejected, fault.Unauthenticated, fault.RetryRejected, fault.RecoveryDelayed:
		return status.AuthFailed
	case fault.TPMFailed:
		return status.TPMFailed
	case fault.KeyUnverified:
		return status.IdentityDrift
	case fault.KeyUnsupported:
		return status.ProfileInvalid
	case fault.BreakerOpen:
		return status.CircuitBreakerOpen
	}
	return fallback
}

// reasonError attaches a status reason to a failed OpenBao request or save. Other errors carry
// their reason as a problem code.
type reasonError struct {
	reason status.Reason
	err    error
}

func (e *reasonError) Error() string { return e.err.Error() }
func (e *reasonError) Unwrap() error { return e.err }

// reasonOf returns the status reason for a probe error.
func reasonOf(err error) status.Reason {
	if failed, ok := errors.AsType[*reasonError](err); ok {
		return failed.reason
	}
	if reason := status.Reason(problem.FromError(err).Code); status.IsKnownReason(reason) {
		return reason
	}
	return status.ProbeFailed
}

// classOf returns the error class of a failed request. Validation errors have no class.
func classOf(err error) fault.Class {
	if _, ok := errors.AsType[*fault.Error](err); ok {
		return fault.ClassOf(err)
	}
	return fault.ClassNone
}
