package watch

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
)

// pending returns the published pending snapshot, or nil.
func (n *node) pending() *registry.Entry { return n.current.Load().Registry().Pending() }

func TestRotation(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		for count := 1; count <= requiredObservations; count++ {
			n.waitProbes(1)
			n.wantHealthy(1)
			if got := n.pending().StableObservations; got != count {
				t.Fatalf("%d observations after %d probes", got, count)
			}
		}
		if got := n.current.Load().Registry().Generation(); got != 1+requiredObservations {
			t.Errorf("generation %d, want %d", got, 1+requiredObservations)
		}
		// The delay began with the probe that persisted the final observation.
		for waited := probeInterval; waited < activationDelay; waited += probeInterval {
			n.waitProbes(1)
			n.wantHealthy(1)
			if got := n.current.Load().Registry().Generation(); got != 1+requiredObservations {
				t.Errorf("generation %d was saved during the activation delay", got)
			}
		}
		n.waitProbes(1)
		n.wantHealthy(2)
		promoted := n.logRecords("key.promoted")
		if len(promoted) != 1 || promoted[0]["transit_key_version"] != 2.0 || promoted[0]["previous_transit_key_version"] != 1.0 {
			t.Errorf("key.promoted: %v", promoted)
		}
		if e, _ := n.current.Load().Registry().Lookup(firstKeyID(n)); e.State != registry.Retired {
			t.Errorf("version 1 is %s, want retired", e.State)
		}
	})
}

// firstKeyID returns the key_id of version 1.
func firstKeyID(n *node) string { return n.current.Load().Registry().Entries()[0].KeyID }

// The old version must keep serving during the new version's deep probe.
func TestPromotionDoesNotInterruptService(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		var during []int
		b.onDeep = func(version int) {
			if v := n.health(); version == 2 && v.Healthy {
				during = append(during, v.Active.TransitVersion)
			}
		}
		b.rotate()
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval))
		n.wantHealthy(2)
		if !slices.Equal(during, []int{1}) {
			t.Errorf("active versions during the deep probe of version 2 = %v, want [1]", during)
		}
	})
}

func TestPromotionIsPublishedWhenDeepProbeFails(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval) - 1)
		n.wantHealthy(1)
		b.update(func(b *fakeTransit) { b.deepErr = newFault(fault.Unavailable) })
		n.waitProbes(1)
		n.wantReasons(status.DeepProbeFailed)
		if got := n.current.Load().Registry().Active().TransitVersion; got != 2 {
			t.Errorf("active version = %d, want the persisted version 2", got)
		}
		b.update(func(b *fakeTransit) { b.deepErr = nil })
		n.waitProbes(1)
		n.wantHealthy(2)
	})
}

func TestRestartResetsActivationDelay(t *testing.T) {
	path := statePath(t)
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		first := newNode(t, b, path)
		first.start()
		b.rotate()
		first.waitProbes(requiredObservations + int(activationDelay/probeInterval) - 1)
		first.wantHealthy(1)
		first.stop()
		time.Sleep(time.Hour)

		second := newNode(t, b, path)
		second.start()
		defer second.stop()
		second.wantHealthy(1)
		second.waitProbes(int(activationDelay/probeInterval) - 1)
		second.wantHealthy(1)
		second.waitProbes(1)
		second.wantHealthy(2)
	})
}

func TestFailedProbeDoesNotPromote(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(requiredObservations)
		b.update(func(b *fakeTransit) { b.readErr = newFault(fault.Sealed) })
		n.waitProbes(10) // far beyond the delay
		if got := n.current.Load().Registry().Active().TransitVersion; got != 1 {
			t.Fatalf("a failed probe promoted version %d", got)
		}
		b.update(func(b *fakeTransit) { b.readErr = nil })
		n.waitProbes(1)
		n.wantHealthy(2)
	})
}

func TestNewerVersionResetsActivationDelay(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(requiredObservations + 2) // one minute of version 2's delay is over
		b.rotate()
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval) - 1)
		n.wantHealthy(1)
		n.waitProbes(1)
		n.wantHealthy(3)
		if e := n.current.Load().Registry().Entries()[1]; e.State != registry.Retired {
			t.Errorf("the superseded version 2 is %s, want retired", e.State)
		}
	})
}

func TestPromotionClearsEncryptionBlocked(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		b.update(func(b *fakeTransit) { b.key.MinEncryption = 2 })
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval) - 1)
		n.wantReasons(status.EncryptionBlocked)
		if got := n.pending().StableObservations; got != requiredObservations {
			t.Errorf("observation stopped at %d", got)
		}
		n.waitProbes(1)
		n.wantHealthy(2)
	})
}

// With one required observation, the pending version is always stable, so only the key_id
// distinguishes the two deadlines.
func TestImmediatelyStableVersionResetsActivationDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		n := newNodeWithCount(t, b, statePath(t), 1)
		n.start()
		defer n.stop()
		b.rotate()
		n.waitProbes(1)
		n.waitProbes(int(activationDelay/probeInterval) - 1)
		b.rotate()
		n.waitProbes(1)
		n.wantHealthy(1)
		n.waitProbes(int(activationDelay/probeInterval) - 1)
		n.wantHealthy(1)
		n.waitProbes(1)
		n.wantHealthy(3)
	})
}

func TestPromotionRunsOneDeepProbeOnFailure(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval) - 1)
		b.update(func(b *fakeTransit) { b.deepErr = newFault(fault.Unavailable) })
		_, before := b.requestCounts()
		n.waitProbes(1)
		if _, roundTrips := b.requestCounts(); roundTrips != before+1 {
			t.Errorf("%d round trips for one promotion, want 1", roundTrips-before)
		}
	})
}

// Go compares two times by their monotonic readings only if both have one. A test cannot set the
// wall clock, and the fake clock of synctest has no such reading.
func TestActivationDeadlineUsesMonotonicClock(t *testing.T) {
	b := newFakeTransit()
	n := newNodeWithCount(t, b, statePath(t), 1)
	defer n.stop()
	if err := n.watcher.Start(t.Context(), 0, time.Second, nil); err != nil {
		t.Fatal(err)
	}
	n.watcher.MarkServing(t.Context())
	b.rotate()
	n.watcher.runProbes(t.Context(), true, false)
	// Round(0) removes only the monotonic reading.
	if deadline := n.current.Load().Facts().PromotionAt; deadline == deadline.Round(0) {
		t.Errorf("the activation deadline %v has no monotonic clock reading", deadline)
	}
}
