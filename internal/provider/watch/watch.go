package watch

import (
	"context"
	"log/slog"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/backoff"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/transit"
)

// Transit contains the OpenBao operations used by probes. *transit.VerifiedClient implements it.
type Transit interface {
	// ReadKey may return unverified metadata together with an error.
	ReadKey(ctx context.Context) (transit.Key, error)
	// ConfirmKey is like ReadKey but guards against a stale response from a standby.
	ConfirmKey(ctx context.Context) (transit.Key, error)
	ReadUpsertDisabled(ctx context.Context) (bool, error)
	// Denied reports whether the token lacks the capabilities to use the key.
	Denied(ctx context.Context) bool
	// MountAccessor returns the accessor of the Transit mount on a verified server.
	MountAccessor(ctx context.Context) (string, error)
	// RoundTrip encrypts and decrypts random bytes with exactly this version.
	RoundTrip(ctx context.Context, key *identity.Binding) error
}

// Store persists registries. *store.Store and store.Memory implement it.
type Store interface {
	Load(fingerprint string) (*registry.Registry, error)
	Save(next *registry.Registry) error
	Attempt() *registry.Registry
	Withdraw()
	Retry() error
	Verify() error
}

// Observer records probe metrics. status is "ok" or a reason code.
type Observer interface {
	MetadataObserved(status string)
}

// Options configures a Watcher. All fields are required.
type Options struct {
	Transit     Transit
	Store       Store
	Current     *status.Current
	Scope       identity.Scope
	Fingerprint string
	Rules       registry.Rules
	// Pin is the configuration's pin, which Transit enforces. It may be zero.
	Pin identity.Pin
	// ActivationDelay is rotation.activationDelay.
	ActivationDelay time.Duration
	// RequireState is bootstrap.requireState. If true, Start fails instead of creating a registry.
	RequireState bool
	// AllowExportableKey is migration.allowExportableKey.
	AllowExportableKey bool
	// OtherScope is the scope of migration.otherIdentity.
	OtherScope identity.Scope
	// Clock returns OpenBao's current time, or the zero time if unknown. It is used only after a
	// start without state.
	Clock func(context.Context) time.Time
	// ClusterID returns the cached OpenBao cluster ID.
	ClusterID func() string
	// These fields correspond to the status section of the configuration.
	ProbeInterval, DeepProbeInterval, MaxStaleness time.Duration
	// DiscoveryTimeout is openbao.timeout. It limits how long a caller waits for a discovery, and
	// separately the discovery's lock wait and its read.
	DiscoveryTimeout time.Duration
	Logger           *slog.Logger
	Observer         Observer
}

// Watcher is the only writer of the registry and the status view.
type Watcher struct {
	opts       Options
	writerLock chan struct{} // a channel, so that waiting for the lock can be canceled

	// writerLock protects the following fields, except claims, discoveries and probeSoon.

	// registry is the persisted registry. It is briefly ahead of the published one during a
	// promotion.
	registry    *registry.Registry
	initial     *registry.Registry // the bootstrapped registry, until it is saved
	loaded      bool               // the files have been read
	starting    bool
	metadata    status.Metadata
	deep        status.DeepProbe
	persistence status.Persistence
	warnings    status.Warnings
	// upsertDisabled is the mount's disable_upsert setting as of the last metadata read.
	upsertDisabled bool
	// deepProbeRan is true if a deep probe ran in the current runProbes call. deepProbeNeeded
	// requests one after the next successful metadata probe.
	deepProbeRan, deepProbeNeeded bool
	// attempted describes the transition in the outstanding save.
	attempted registry.Change
	// These errors caused the current reasons. Start returns them.
	metadataErr, deepErr, persistenceErr error
	activation                           activation
	failing                              map[string]bool // whether the last probe of each kind failed

	loggedFull bool // registry.full has been logged

	// listed is the metadata of the last key read, even if it failed verification or other checks.
	listed registry.Metadata
	// startedWithoutState is true if this process found no registry to load.
	startedWithoutState bool
	// pendingAtBootstrap is the key_id that was pending in the registry that this process created.
	pendingAtBootstrap string
	progress           startupProgress
	// evidence contains, by key_id, the claims that the Transit key did not explain.
	evidence map[string]claim

	claims      claimQueue
	discoveries discoveryGroup
	// probeSoon signals Run to probe early after startup or a discovery left the provider
	// unhealthy.
	probeSoon chan struct{}
}

// activation is the monotonic activation deadline of a pending version. The zero value means that
// the delay has not started.
type activation struct {
	keyID    string
	deadline time.Time
}

// New returns a Watcher. Call Start, MarkServing and Run, in that order.
func New(opts Options) *Watcher {
	return &Watcher{
		opts:       opts,
		writerLock: make(chan struct{}, 1),
		probeSoon:  make(chan struct{}, 1),
		starting:   true,
		failing:    map[string]bool{},
		evidence:   map[string]claim{},
		claims:     claimQueue{claims: map[string]claim{}},
	}
}

// MarkServing ends the startup phase after the KMS socket is bound. Discovery continues until ctx,
// which must be the context passed to Run, is canceled.
func (w *Watcher) MarkServing(ctx context.Context) {
	w.discoveries.open(ctx)
	w.writerLock <- struct{}{}
	defer w.unlock()
	w.starting = false
	w.requestEarlyProbe()
	w.publish()
}

// Run probes until ctx is canceled, and returns when all probes and discoveries have finished.
// Start must have succeeded.
//
// After a failed probe, Run retries early so that a transient failure is cleared quickly, and then
// backs off to the normal interval.
func (w *Watcher) Run(ctx context.Context) {
	defer w.discoveries.close()
	if !w.startedWithoutState && w.lock(ctx) == nil { // Otherwise startup has required the pinned mount.
		w.checkPinnedMount(ctx)
		w.unlock()
	}
	var failingSince time.Time // start of the current run of failures, or zero

	metadataAt := time.Now().Add(w.opts.ProbeInterval)
	deepAt := time.Now().Add(w.opts.DeepProbeInterval)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		timer.Reset(time.Until(earlier(metadataAt, deepAt)))
		select {
		case <-ctx.Done():
			return
		case <-w.probeSoon:
			metadataAt = earlier(metadataAt, time.Now().Add(w.retryDelay(0)))
			continue
		case <-timer.C:
		}
		now := time.Now()
		metadataDue, deepDue := !now.Before(metadataAt), !now.Before(deepAt)
		if err := w.lock(ctx); err != nil {
			return
		}
		w.runProbes(ctx, metadataDue, deepDue)
		failed := w.hasRetryableFailure()
		w.unlock()
		// Measure intervals from the end of a probe to avoid overloading a slow OpenBao server.
		if metadataDue {
			metadataAt = time.Now().Add(w.opts.ProbeInterval)
		}
		if deepDue {
			deepAt = time.Now().Add(w.opts.DeepProbeInterval)
		}
		if !failed {
			failingSince = time.Time{}
			continue
		}
		if failingSince.IsZero() {
			failingSince = now
		}
		metadataAt = earlier(metadataAt, time.Now().Add(w.retryDelay(time.Since(failingSince))))
	}
}

// retryDelay returns up to a quarter of the time for which probes have been failing, with jitter
// and limited to between one second and ProbeInterval. The provider thus recovers soon after
// OpenBao does.
func (w *Watcher) retryDelay(failingFor time.Duration) time.Duration {
	return min(max(backoff.Jitter(failingFor/4), time.Second), w.opts.ProbeInterval)
}

// hasRetryableFailure reports whether an early probe could clear a current failure.
// EncryptionBlocked is excluded because it requires a promotion or an administrator.
func (w *Watcher) hasRetryableFailure() bool {
	return w.metadata.Reason != "" && w.metadata.Reason != status.EncryptionBlocked || w.deep.Reason != "" || w.persistence.Reason != ""
}

// requestEarlyProbe signals Run to probe soon if there is a retryable failure or a deep probe is
// needed.
func (w *Watcher) requestEarlyProbe() {
	if w.hasRetryableFailure() || w.deepProbeNeeded {
		select {
		case w.probeSoon <- struct{}{}:
		default:
		}
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// lock acquires the writer lock, or returns ctx.Err() if ctx is canceled first.
func (w *Watcher) lock(ctx context.Context) error {
	select {
	case w.writerLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *Watcher) unlock() { <-w.writerLock }

// publish atomically replaces the view that Encrypt, Decrypt and Status read.
func (w *Watcher) publish() {
	w.opts.Current.Store(status.New(status.Facts{
		Starting:     w.starting,
		Registry:     w.registry,
		Metadata:     w.metadata,
		Deep:         w.deep,
		Persistence:  w.persistence,
		Warnings:     w.warnings,
		Rules:        w.opts.Rules,
		PromotionAt:  w.promotionAt(),
		MaxStaleness: w.opts.MaxStaleness,
		DeepInterval: w.opts.DeepProbeInterval,
		KeyMismatch:  len(w.evidence) > 0,
		Unrecorded:   registry.Unrecorded(w.registry, w.opts.Scope, w.listed, w.opts.Rules),

		OpenBaoClusterID: w.opts.ClusterID(),
	}))
}
