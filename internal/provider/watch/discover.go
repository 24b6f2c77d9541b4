package watch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
)

const opDiscover = "look up an unknown key_id"

// discoveryGroup deduplicates and rate limits the metadata reads triggered by Decrypt. At most one
// runs at a time and at most one starts per status.probeInterval, including failed attempts. mu
// protects the fields below it. See "Discovery" in docs/design/registry.md.
type discoveryGroup struct {
	running     sync.WaitGroup
	mu          sync.Mutex
	providerCtx context.Context // the provider's context; nil before Start and after shutdown
	current     *discovery      // the running attempt, or nil
	lastAt      time.Time       // when the last attempt began; zero if it could not acquire the lock
	lastErr     error           // the result of the last attempt
}

// discovery is one attempt. err may be read once done is closed.
type discovery struct {
	done chan struct{}
	err  error
	// requested contains the key_id of each waiting caller. It is protected by discoveryGroup.mu.
	requested map[string]bool
}

func (d *discoveryGroup) open(providerCtx context.Context) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.providerCtx = providerCtx
}

// close prevents new attempts and waits for the running one.
func (d *discoveryGroup) close() {
	d.mu.Lock()
	d.providerCtx = nil
	d.mu.Unlock()
	d.running.Wait()
}

// Discover refreshes the key metadata for a key_id that is not in the registry. annotations are
// those of the Decrypt request. Discovery never records an observation, starts the activation delay
// or promotes a version.
//
// Afterward, the caller should look up keyID in the current view, even after an error. The error has
// cause fault.DiscoveryFailed or is ctx.Err(). Discover returns after DiscoveryTimeout at the latest.
// Neither that nor canceling ctx cancels the shared attempt.
func (w *Watcher) Discover(ctx context.Context, keyID string, annotations map[string][]byte) error {
	view := w.opts.Current.Load()
	if view.IsRecorded(keyID) {
		return nil // A concurrent probe already added it.
	}
	_, listed := view.Lookup(keyID)
	if listed && !view.Evaluate(time.Now()).Healthy {
		return nil // Do not delay Decrypt for an attempt that is unlikely to record the version.
	}
	if version := w.opts.Scope.AnnotatedVersion(keyID, annotations); version > 0 && !listed {
		w.claims.add(keyID, version)
	}
	if view.Registry() == nil && len(view.Facts().Unrecorded) == 0 {
		return fault.New(fault.DiscoveryFailed, opDiscover, "startup has not read the key yet", "see status.probe in the log")
	}
	d, err := w.joinDiscovery(keyID)
	if d == nil {
		return err
	}
	select {
	case <-d.done:
		return d.err
	case <-time.After(w.opts.DiscoveryTimeout):
		return fault.New(fault.DiscoveryFailed, opDiscover, "there was no result within openbao.timeout", "see status.probe in the log")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// joinDiscovery returns the running attempt or starts a new one. If the rate limit applies, it
// returns nil and the previous attempt's error.
func (w *Watcher) joinDiscovery(keyID string) (*discovery, error) {
	s := &w.discoveries
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.current != nil:
		s.current.requested[keyID] = true
		return s.current, nil
	case s.providerCtx == nil || s.providerCtx.Err() != nil:
		return nil, fault.New(fault.DiscoveryFailed, opDiscover, "the provider is starting or stopping", "")
	case !s.lastAt.IsZero() && time.Since(s.lastAt) < w.opts.ProbeInterval:
		return nil, s.lastErr
	}
	d := &discovery{done: make(chan struct{}), requested: map[string]bool{keyID: true}}
	s.current = d
	providerCtx := s.providerCtx
	// The goroutine exits on provider shutdown or after its timeouts. close waits for it.
	s.running.Go(func() {
		var startedAt time.Time
		startedAt, d.err = w.runDiscovery(providerCtx, d)
		s.mu.Lock()
		s.current, s.lastAt, s.lastErr = nil, startedAt, d.err
		s.mu.Unlock()
		close(d.done)
	})
	return d, nil
}

// runDiscovery acquires the writer lock and performs one attempt. It returns the start time, or the
// zero time if the lock was not acquired, so that such an attempt does not count toward the rate
// limit.
func (w *Watcher) runDiscovery(providerCtx context.Context, d *discovery) (startedAt time.Time, err error) {
	lockCtx, cancel := context.WithTimeout(providerCtx, w.opts.DiscoveryTimeout)
	defer cancel()
	if w.lock(lockCtx) != nil {
		return time.Time{}, fault.New(fault.DiscoveryFailed, opDiscover,
			"timed out waiting for a slow probe to finish", "see status.probe in the log")
	}
	defer w.unlock()
	// The read gets the full timeout, even if its callers leave first. With only the remainder, a
	// request could make the provider unhealthy while OpenBao is merely slow.
	ctx, cancel := context.WithTimeout(providerCtx, w.opts.DiscoveryTimeout)
	defer cancel()
	startedAt = time.Now()
	err = recoverPanic(func() error { return w.discoverLocked(ctx, d, startedAt) })
	w.requestEarlyProbe()
	switch {
	case err == nil:
		w.logProbe(probeDiscovery, startedAt, "", fault.ClassNone, nil)
		return startedAt, nil
	case providerCtx.Err() == nil:
		w.logProbe(probeDiscovery, startedAt, reasonOf(err), classOf(err), err)
	}
	return startedAt, fault.Wrap(fault.DiscoveryFailed, opDiscover, dropContextError(err))
}

func (w *Watcher) discoverLocked(ctx context.Context, d *discovery, startedAt time.Time) error {
	defer w.publish()
	if w.registry == nil {
		_, err := w.readKey(ctx)           // Only startup creates a registry.
		w.progress.keyReadAt = time.Time{} // Startup must not continue with an older response.
		return err
	}
	md, err := w.readMetadata(ctx)
	if err != nil {
		// A failed read affects health like a failed probe, unless it was caused by shutdown.
		if !errors.Is(ctx.Err(), context.Canceled) {
			w.recordMetadataResult(startedAt, err)
		}
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err() // Do not save state after cancellation.
	}
	w.metadata.Seen, w.metadata.SeenAt = md, startedAt
	next, change, err := w.registry.Discover(md, w.opts.Rules, startedAt.Unix(), w.requestedKeyIDs(d)...)
	if err != nil {
		w.recordMetadataResult(startedAt, err)
		return err
	}
	if err := w.checkEncryptionAllowed(md); err != nil {
		// The discovery itself succeeds. The result replaces that of the last metadata probe.
		w.recordMetadataResult(startedAt, err)
		w.logProbe(probeMetadata, startedAt, w.metadata.Reason, w.metadata.Class, err)
	}
	switch {
	case w.opts.Store.Attempt() != nil:
		return errors.New("cannot add key versions while a failed save is outstanding")
	case change.NeedsSave():
		return w.saveRegistry(next, change)
	}
	return nil
}

// requestedKeyIDs returns the key_ids of all callers that have joined d so far.
func (w *Watcher) requestedKeyIDs(d *discovery) []string {
	w.discoveries.mu.Lock()
	defer w.discoveries.mu.Unlock()
	return slices.Collect(maps.Keys(d.requested))
}

// dropContextError returns nil for context errors, so that callers do not mistake the shared
// attempt's timeout for their own.
func dropContextError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}
