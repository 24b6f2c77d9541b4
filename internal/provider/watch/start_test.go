package watch

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/status"
)

// clockAtAge returns an Options.Clock that runs from the given age of the latest version.
func (b *fakeTransit) clockAtAge(age time.Duration) func(context.Context) time.Time {
	offset := time.Until(time.Unix(b.key.CreatedAtUnix[b.key.Latest], 0).Add(age))
	return func(context.Context) time.Time { return time.Now().Add(offset) }
}

func (n *node) setActivationDelay(delay time.Duration) {
	n.watcher.opts.ActivationDelay, n.watcher.opts.Rules.ActivationSeconds = delay, int64(delay/time.Second)
}

// requestVersion runs the discovery for a Decrypt request that needs a version after the first.
func (n *node) requestVersion(version int) {
	n.t.Helper()
	binding, err := testScope.Bind(version, 1715803200+int64(version))
	if err != nil {
		n.t.Fatal(err)
	}
	_ = n.watcher.Discover(n.t.Context(), binding.KeyID(), binding.Annotations("v1")) // Callers check the effect.
}

func TestBootstrapWaitsForRemainingActivationDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.rotate()
		clock := b.clockAtAge(23 * time.Hour)
		start := func() *node {
			n := newNode(t, b, statePath(t))
			n.setActivationDelay(24 * time.Hour)
			n.watcher.opts.Clock = clock
			n.start()
			t.Cleanup(n.stop)
			return n
		}
		n := start()
		n.waitProbes(int(time.Hour/probeInterval) - 1)
		n.wantHealthy(1)
		n.waitProbes(1)
		n.wantHealthy(2)
		start().wantHealthy(2)
	})
}

func TestBootstrapRequiresClockAfterRecentRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.rotate()
		b.key.CreatedAtUnix[2] = time.Now().Unix()
		n := newNode(t, b, statePath(t))
		defer n.stop()
		n.setActivationDelay(time.Hour)
		if err := n.watcher.Start(t.Context(), time.Minute, time.Second, nil); err == nil {
			t.Fatal("Start selected an active version without OpenBao's clock")
		}
		n.wantReasons(status.MetadataUnverified, status.Starting)
	})
}

func TestStartBacksOffWhenRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.deepErr = newFault(fault.RateLimited)
		n := newNode(t, b, statePath(t))
		defer n.stop()
		if err := n.watcher.Start(t.Context(), 40*time.Second, time.Second, nil); err == nil {
			t.Fatal("Start succeeded although the deep probe failed")
		}
		if reads, roundTrips := b.requestCounts(); reads != 1 || roundTrips > 8 {
			t.Errorf("got %d key reads and %d round trips, want 1 and at most 8", reads, roundTrips)
		}
	})
}

func TestStartWithoutDeadlineSurvivesStateConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, newFakeTransit(), statePath(t))
		defer n.stop()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := n.watcher.Start(ctx, 0, time.Second, func() error { return os.WriteFile(n.path, []byte("{}"), 0o600) })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Start() = %v, want retries until the context expires", err)
		}
	})
}

func TestEvidenceExpiresUnlessRepeated(t *testing.T) {
	withNode(t, func(_ *testing.T, n *node, _ *fakeTransit) {
		for range 3 {
			n.requestVersion(99)
			time.Sleep(evidenceTTL - time.Minute)
			n.wantReasons(status.VersionRollback, status.StatusStale)
		}
		n.waitProbes(4)
		n.wantHealthy(1)
	})
}

func TestEvidenceIsKeptWhileDiscoveryIsRateLimited(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, _ *fakeTransit) {
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); err != nil {
			t.Fatal(err)
		}
		n.requestVersion(2)
		n.waitProbes(1)
		n.wantReasons(status.VersionRollback)
	})
}

func TestEvidenceDuringStartupPreventsFirstSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, newFakeTransit(), statePath(t))
		defer n.stop()
		n.requestVersion(2)
		if err := n.watcher.Start(t.Context(), time.Minute, time.Second, nil); err == nil || n.readFiles() != [2]string{} {
			t.Errorf("Start() = %v with files %q, want an error and no files", err, n.readFiles())
		}
		n.wantReasons(status.VersionRollback, status.Starting)
	})
}
