package watch

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/transit"
)

// unknownKeyID returns the key_id of version 2, which a new node does not know.
func unknownKeyID() string { return testScope.KeyID(2, 1715803202) }

func TestDiscoverAddsNewVersion(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); err != nil {
			t.Fatal(err)
		}
		e, known := n.current.Load().Registry().Lookup(unknownKeyID())
		if !known || e.State != registry.Pending || e.StableObservations != 0 {
			t.Fatalf("after the discovery: known %v, %+v; want pending with 0 observations", known, e)
		}
		n.wantHealthy(1)
		if len(n.logRecords("key.discovered")) != 1 {
			t.Error("key.discovered was not logged once")
		}
		// Discovery does not shorten the rotation.
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval) - 1)
		n.wantHealthy(1)
		n.waitProbes(1)
		n.wantHealthy(2)
	})
}

func TestDiscoveriesAreSharedAndLimited(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.latency = time.Second // Let all callers join before the response arrives.
		before, _ := b.requestCounts()
		discover := func() error { return n.watcher.Discover(t.Context(), unknownKeyID(), nil) }
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				if err := discover(); err != nil {
					t.Errorf("shared discovery: %v", err)
				}
			})
		}
		callers.Wait()
		if reads, _ := b.requestCounts(); reads != before+1 {
			t.Errorf("%d reads for 100 callers, want 1", reads-before)
		}
		// A rate-limited call returns the previous attempt's result.
		if err := discover(); err != nil {
			t.Errorf("within the interval: %v", err)
		}
		time.Sleep(probeInterval)
		synctest.Wait()
		b.update(func(b *fakeTransit) { b.readErr = newFault(fault.Sealed) })
		if err := discover(); fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Errorf("failed read: %v, want DiscoveryFailed", err)
		}
		b.update(func(b *fakeTransit) { b.readErr = nil })
		if err := discover(); fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Errorf("within the interval of a failed attempt: %v, want DiscoveryFailed", err)
		}
	})
}

func TestCallerTimeoutDoesNotCancelDiscovery(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.hang = true })
		startedAt := time.Now()
		shortCtx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		result := make(chan error, 1)
		go func() { result <- n.watcher.Discover(t.Context(), unknownKeyID(), nil) }()
		if err := n.watcher.Discover(shortCtx, unknownKeyID(), nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("caller with a deadline got %v, want DeadlineExceeded", err)
		}
		n.wantHealthy(1)
		if err := <-result; fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Errorf("caller without a deadline got %v, want DiscoveryFailed", err)
		}
		if elapsed := time.Since(startedAt); elapsed != discoveryTimeout {
			t.Errorf("the attempt took %v, want openbao.timeout %v", elapsed, discoveryTimeout)
		}
	})
}

func TestDiscoveryStopsOnShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		n := newNode(t, b, statePath(t))
		n.start()
		b.update(func(b *fakeTransit) { b.hang = true })
		result := make(chan error, 1)
		go func() { result <- n.watcher.Discover(t.Context(), unknownKeyID(), nil) }()
		synctest.Wait()
		stoppedAt := time.Now()
		n.stop()
		if err := <-result; fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Errorf("error %v, want DiscoveryFailed", err)
		}
		if elapsed := time.Since(stoppedAt); elapsed != 0 {
			t.Errorf("the shutdown waited %v for the discovery", elapsed)
		}
		n.wantHealthy(1)
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Errorf("after shutdown: %v, want DiscoveryFailed", err)
		}
	})
}

func TestFailedDiscoveryAffectsHealth(t *testing.T) {
	cases := []struct {
		name        string
		injectFault func(*fakeTransit)
		reason      status.Reason
	}{
		{"backend failure", func(b *fakeTransit) { b.readErr = newFault(fault.Sealed) }, status.MetadataReadFailed},
		{"timeout", func(b *fakeTransit) { b.hang = true }, status.MetadataReadFailed},
		{"invalid metadata", func(b *fakeTransit) { b.key.CreatedAtUnix = map[int]int64{1: 1} }, status.IdentityDrift},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
				b.update(c.injectFault)
				if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); fault.CauseOf(err) != fault.DiscoveryFailed {
					t.Fatalf("error %v, want DiscoveryFailed", err)
				}
				synctest.Wait() // The caller and the read time out together.
				n.wantReasons(c.reason)
			})
		})
	}
}

func TestDiscoveryAppliesChecksOfProbe(t *testing.T) {
	for want, injectFault := range map[status.Reason]func(*fakeTransit){
		status.EncryptionBlocked: func(b *fakeTransit) { b.key.MinEncryption = 2 },
		status.VersionsBlocked:   func(b *fakeTransit) { b.key.MinDecryption = 2 },
		status.ProfileInvalid:    func(b *fakeTransit) { b.key.Exportable = true },
		status.UpsertAllowed:     func(b *fakeTransit) { b.upsertDisabled = false },
	} {
		t.Run(string(want), func(t *testing.T) {
			withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
				b.rotate()
				b.update(injectFault)
				n.watcher.Discover(t.Context(), unknownKeyID(), nil)
				n.wantReasons(want)
				if n.countProbeWarnings(want) != 1 {
					t.Errorf("the discovery did not log its reason once:\n%s", n.log)
				}
				if _, known := n.current.Load().Lookup(unknownKeyID()); !known {
					t.Error("version 2 is not available to Decrypt")
				}
				n.waitProbes(1)
				n.wantReasons(want)
			})
		})
	}
}

func TestDiscoveryDetectsRevokedCapabilities(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.denied, b.deepErr = true, newFault(fault.PolicyDenied) })
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		n.wantReasons(status.DeepProbeFailed)
	})
}

func TestDiscoveryReleasesCallerAfterOneTimeout(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.latency = discoveryTimeout * 3 / 4 })
		time.Sleep(probeInterval)
		synctest.Wait() // A probe has started, and the discovery must wait for it.
		b.rotate()
		ctx, cancel := context.WithTimeout(t.Context(), discoveryTimeout*3/2)
		defer cancel()
		startedAt := time.Now()
		if err := n.watcher.Discover(ctx, unknownKeyID(), nil); fault.ClassOf(err) != fault.ClassMetadataRefresh {
			t.Errorf("error %v, want the class %s", err, fault.ClassMetadataRefresh)
		}
		if elapsed := time.Since(startedAt); elapsed != discoveryTimeout {
			t.Errorf("the caller waited %v, want openbao.timeout %v", elapsed, discoveryTimeout)
		}
		time.Sleep(discoveryTimeout)
		synctest.Wait()
		if !n.current.Load().IsRecorded(unknownKeyID()) {
			t.Error("the read did not finish after its caller had left")
		}
		n.wantHealthy(1)
	})
}

func TestDiscoveryDoesNotPromote(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(requiredObservations - 1)
		n.watcher.lock(t.Context())
		n.watcher.opts.ActivationDelay = probeInterval / 3
		n.watcher.unlock()
		n.waitProbes(1)
		time.Sleep(probeInterval * 2 / 3)
		if deadline := n.current.Load().Facts().PromotionAt; deadline.IsZero() || deadline.After(time.Now()) {
			t.Fatalf("the activation deadline is %v, want one in the past", deadline)
		}
		if err := n.watcher.Discover(t.Context(), testScope.KeyID(9, 9), nil); err != nil {
			t.Fatal(err)
		}
		n.wantHealthy(1)
		n.waitProbes(1)
		n.wantHealthy(2)
	})
}

// After a restart, the version is stable but the delay has not started.
func TestDiscoveryDoesNotStartActivationDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, path := newFakeTransit(), statePath(t)
		first := newNode(t, b, path)
		first.start()
		b.rotate()
		first.waitProbes(requiredObservations)
		first.stop()

		b.update(func(b *fakeTransit) { b.readErr = newFault(fault.Sealed) })
		n := newNode(t, b, path)
		defer n.stop()
		started := make(chan error)
		go func() { started <- n.watcher.Start(t.Context(), 0, time.Hour, nil) }()
		synctest.Wait()
		b.update(func(b *fakeTransit) { b.readErr = nil })
		if err := n.watcher.Discover(t.Context(), testScope.KeyID(9, 9), nil); err != nil {
			t.Error(err)
		}
		if facts := n.current.Load().Facts(); facts.Metadata.SeenAt.IsZero() || !facts.PromotionAt.IsZero() {
			t.Errorf("metadata read at %v, activation deadline %v; want a read and no deadline", facts.Metadata.SeenAt, facts.PromotionAt)
		}
		if err := <-started; err != nil {
			t.Fatal(err)
		}
		if remaining := time.Until(n.current.Load().Facts().PromotionAt); remaining != activationDelay {
			t.Errorf("%v remain after the first successful probe, want the full delay", remaining)
		}
	})
}

func TestDiscoveryDoesNotMoveActivationDeadline(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(requiredObservations + 2)
		if err := n.watcher.Discover(t.Context(), testScope.KeyID(9, 9), nil); err != nil {
			t.Fatal(err)
		}
		n.waitProbes(1)
		n.wantHealthy(1)
		n.waitProbes(1)
		n.wantHealthy(2)
	})
}

func TestDiscoveryLockTimeoutDoesNotConsumeRateLimit(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		if err := n.watcher.lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Errorf("with the lock held: %v, want DiscoveryFailed", err)
		}
		synctest.Wait() // the attempt times out at the same instant as its caller
		n.watcher.unlock()
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); err != nil {
			t.Error(err)
		}
		if _, known := n.current.Load().Registry().Lookup(unknownKeyID()); !known {
			t.Error("the second attempt did not add the version")
		}
	})
}

// Any socket client can trigger a discovery. It must not make the provider unhealthy if OpenBao
// responds slowly but within the timeout, even while a probe is running.
func TestSlowDiscoveryKeepsProviderHealthy(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.latency = 1100 * time.Millisecond })
		n.waitProbes(1)
		// The wait for the probe and the read together exceed the timeout.
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Errorf("during a probe: %v, want DiscoveryFailed", err)
		}
		synctest.Wait()
		n.wantHealthy(1)
		time.Sleep(probeInterval + probeInterval/2)
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); err != nil {
			t.Errorf("between probes: %v", err)
		}
		n.wantHealthy(1)
	})
}

// Sequential calls let an idle provider reuse one connection for all probes.
func TestRunStaggeredSerializesFastCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var inFlight, maxInFlight int
		call := func() error {
			inFlight++
			maxInFlight = max(maxInFlight, inFlight)
			time.Sleep(staggerDelay / 2)
			inFlight--
			return nil
		}
		if runStaggered(call, call, call); maxInFlight != 1 {
			t.Errorf("got %d concurrent calls, want 1", maxInFlight)
		}
	})
}

// A lagging server, such as one that has left the cluster, may not list the version in a request's
// annotations.
func TestDiscoveryConfirmsStaleMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.rotate()
		n := newNode(t, b, statePath(t))
		n.start()
		defer n.stop()
		old := b.key
		b.update(func(b *fakeTransit) { b.staleKey = &old })
		b.rotate()
		binding, err := testScope.Bind(3, b.key.CreatedAtUnix[3])
		if err != nil {
			t.Fatal(err)
		}
		discover := func() {
			t.Helper()
			n.waitProbes(1)
			if err := n.watcher.Discover(t.Context(), binding.KeyID(), binding.Annotations("v1")); err != nil {
				t.Fatal(err)
			}
			n.wantHealthy(2)
		}
		discover()
		if _, known := n.current.Load().Registry().Lookup(binding.KeyID()); !known {
			t.Error("discovery did not add version 3")
		}
		if len(n.logRecords("key_mismatch_suspected")) != 0 {
			t.Error("a stale response caused an key_mismatch_suspected warning")
		}
		// Annotations are untrusted, so a failed confirmation must not affect health.
		binding, err = testScope.Bind(99, 99)
		if err != nil {
			t.Fatal(err)
		}
		b.update(func(b *fakeTransit) { b.staleKey = nil })
		if err := n.watcher.lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.watcher.opts.Transit = loginRejectingTransit{b}
		n.watcher.unlock()
		discover()
	})
}

// loginRejectingTransit serves normal reads but fails ConfirmKey with a login error.
type loginRejectingTransit struct{ Transit }

func (loginRejectingTransit) ConfirmKey(context.Context) (transit.Key, error) {
	return transit.Key{}, newFault(fault.LoginRejected)
}
