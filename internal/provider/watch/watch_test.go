package watch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/status"
)

func TestNewNodeBecomesHealthy(t *testing.T) {
	path := statePath(t)
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, newFakeTransit(), path)
		n.wantReasons(status.Starting)
		if err := n.watcher.Start(t.Context(), time.Minute, time.Second, nil); err != nil {
			t.Fatal(err)
		}
		// The probes have passed, but the socket is not being served yet.
		n.wantReasons(status.Starting)
		n.watcher.MarkServing(n.t.Context())
		n.wantHealthy(1)
		if _, roundTrips := n.bao.requestCounts(); roundTrips != 1 {
			t.Errorf("%d deep probes at start, want 1", roundTrips)
		}
		n.stop()
	})
	for _, name := range []string{path, path + ".checkpoint"} {
		if _, err := os.Stat(name); err != nil {
			t.Errorf("the initial state was not saved: %v", err)
		}
	}
}

func TestRestartPreservesRegistry(t *testing.T) {
	path := statePath(t)
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		first := newNode(t, b, path)
		first.start()
		hash := first.current.Load().Registry().Hash()
		first.stop()
		second := newNode(t, b, path)
		second.start()
		defer second.stop()
		if got := second.current.Load().Registry().Hash(); got != hash {
			t.Errorf("registry %s after the restart, want %s", got, hash)
		}
	})
}

func TestStartRetriesWithinGraceTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.readErr = newFault(fault.ConnectionFailed)
		n := newNode(t, b, statePath(t))
		defer n.stop()
		time.AfterFunc(12500*time.Millisecond, func() { b.update(func(b *fakeTransit) { b.readErr = nil }) })
		startedAt := time.Now()
		if err := n.watcher.Start(t.Context(), time.Minute, 5*time.Second, nil); err != nil {
			t.Fatal(err)
		}
		if elapsed := time.Since(startedAt); elapsed > 17500*time.Millisecond {
			t.Errorf("started after %v, want at most one retry interval after the outage", elapsed)
		}
	})
}

func TestStartFailsAfterGraceTimeout(t *testing.T) {
	cases := []struct {
		name        string
		injectFault func(*fakeTransit)
		reason      status.Reason
		setting     string // a key or mount setting that the error must name
	}{
		{"unreachable", func(b *fakeTransit) { b.readErr = newFault(fault.ConnectionFailed) }, status.MetadataReadFailed, ""},
		{"sealed", func(b *fakeTransit) { b.readErr = newFault(fault.Sealed) }, status.MetadataReadFailed, ""},
		{"login rejected", func(b *fakeTransit) { b.readErr = newFault(fault.LoginRejected) }, status.AuthFailed, ""},
		{"upsert allowed", func(b *fakeTransit) { b.upsertDisabled = false }, status.UpsertAllowed, "disable_upsert"},
		{"upsert unreadable", func(b *fakeTransit) { b.upsertErr = newFault(fault.PolicyDenied) }, status.UpsertCheckFailed, ""},
		{"wrong type", func(b *fakeTransit) { b.key.Type = "chacha20-poly1305" }, status.ProfileInvalid, "chacha20-poly1305"},
		{"exportable", func(b *fakeTransit) { b.key.Exportable = true }, status.ProfileInvalid, "exportable"},
		{"round trip fails", func(b *fakeTransit) { b.deepErr = newFault(fault.Unavailable) }, status.DeepProbeFailed, ""},
		{"invalid round trip result", func(b *fakeTransit) { b.deepErr = newFault(fault.ResponseOverLimit) }, status.DeepProbeInvalid, ""},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFakeTransit()
				b.update(c.injectFault)
				n := newNode(t, b, statePath(t))
				defer n.stop()
				startedAt := time.Now()
				err := n.watcher.Start(t.Context(), time.Minute, 5*time.Second, nil)
				var startErr *StartError
				if !errors.As(err, &startErr) || startErr.Reason != c.reason || startErr.Permanent {
					t.Fatalf("error %v, want %s", err, c.reason)
				}
				if !strings.Contains(err.Error(), c.setting) || !strings.Contains(err.Error(), "graceTimeout 1m") {
					t.Errorf("error %q does not name both %q and the timeout", err, c.setting)
				}
				if cause := cmp.Or(b.readErr, b.upsertErr, b.deepErr); cause != nil && !strings.Contains(err.Error(), cause.Error()) {
					t.Errorf("error %q does not include the cause %q", err, cause)
				}
				if elapsed := time.Since(startedAt); elapsed != time.Minute {
					t.Errorf("gave up after %v, want 1m", elapsed)
				}
				n.wantReasons(c.reason, status.Starting)
			})
		})
	}
}

func TestStartRetriesIndefinitelyWithoutGraceTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.readErr = newFault(fault.ConnectionFailed)
		n := newNode(t, b, statePath(t))
		defer n.stop()
		const outage, retry = 50 * time.Hour, time.Minute
		time.AfterFunc(outage, func() { b.update(func(b *fakeTransit) { b.readErr = nil }) })
		startedAt := time.Now()
		if err := n.watcher.Start(t.Context(), 0, retry, nil); err != nil {
			t.Fatal(err)
		}
		if late := time.Since(startedAt) - outage; late > retry {
			t.Errorf("started %v after OpenBao recovered, want at most one retry interval", late)
		}
	})
}

func TestStartStopsWhenContextExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.readErr = newFault(fault.ConnectionFailed)
		n := newNode(t, b, statePath(t))
		defer n.stop()
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		if err := n.watcher.Start(ctx, time.Minute, 5*time.Second, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Start() = %v, want DeadlineExceeded", err)
		}
	})
}

func TestProbeFailureIsReportedAndCleared(t *testing.T) {
	cases := []struct {
		name        string
		injectFault func(*fakeTransit)
		reason      status.Reason
	}{
		{"metadata unreadable", func(b *fakeTransit) { b.readErr = newFault(fault.Sealed) }, status.MetadataReadFailed},
		{"token rejected", func(b *fakeTransit) { b.readErr = newFault(fault.RecoveryDelayed) }, status.AuthFailed},
		{"breaker open", func(b *fakeTransit) { b.readErr = newFault(fault.BreakerOpen) }, status.CircuitBreakerOpen},
		{"upsert unreadable", func(b *fakeTransit) { b.upsertErr = newFault(fault.Sealed) }, status.UpsertCheckFailed},
		{"upsert allowed", func(b *fakeTransit) { b.upsertDisabled = false }, status.UpsertAllowed},
		{"key exportable", func(b *fakeTransit) { b.key.Exportable = true }, status.ProfileInvalid},
		{"key soft-deleted", func(b *fakeTransit) { b.key.SoftDeleted = true }, status.ProfileInvalid},
		{"key re-created", func(b *fakeTransit) { b.key.CreatedAtUnix = map[int]int64{1: 1} }, status.IdentityDrift},
		{"new version without creation time", func(b *fakeTransit) { b.key.Latest = 2 }, status.MetadataUnverified},
		{"a version above the latest", func(b *fakeTransit) { b.key.CreatedAtUnix = map[int]int64{1: 1715803200, 2: 1715803202} },
			status.MetadataUnverified},
		{"version missing", func(b *fakeTransit) { b.key.CreatedAtUnix = nil }, status.IdentityDrift},
		{"rolled back", func(b *fakeTransit) { b.key.Latest, b.key.CreatedAtUnix = 0, nil }, status.VersionRollback},
		{"decryption blocked", func(b *fakeTransit) { b.key.MinDecryption, b.key.CreatedAtUnix = 2, nil }, status.VersionsBlocked},
		{"not available", func(b *fakeTransit) { b.key.MinAvailable = 2 }, status.VersionsBlocked},
		{"encryption blocked", func(b *fakeTransit) { b.key.MinEncryption = 2 }, status.EncryptionBlocked},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
				n.wantHealthy(1)
				original, files := b.key, n.readFiles()
				b.update(c.injectFault)
				n.waitProbes(1)
				n.wantReasons(c.reason)
				if n.readFiles() != files {
					t.Error("a failed probe changed a file")
				}
				probes := n.logRecords("status.probe")
				if last := probes[len(probes)-1]; last["reason"] != string(c.reason) || last["error"] == "" || last["level"] != "WARN" {
					t.Errorf("got log record %v, want a warning with the reason and error", last)
				}
				if n.current.Load().Registry() == nil {
					t.Error("a failed probe unpublished the registry, which prevents decryption")
				}
				b.update(func(b *fakeTransit) { b.key, b.upsertDisabled, b.readErr, b.upsertErr = original, true, nil, nil })
				n.waitProbes(1)
				n.wantHealthy(1)
			})
		})
	}
}

func TestStatusBecomesStaleWhenProbesHang(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.hang = true })
		time.Sleep(maxStaleness)
		n.wantHealthy(1)
		time.Sleep(time.Nanosecond)
		n.wantReasons(status.StatusStale)
	})
}

func TestFailedDeepProbeIsRetriedAfterMetadataSuccess(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.deepErr = newFault(fault.Unavailable) })
		n.waitProbes(int(deepProbeInterval / probeInterval)) // the regular deep probe fails
		n.wantReasons(status.DeepProbeFailed)
		_, before := b.requestCounts()
		b.update(func(b *fakeTransit) { b.key.MinAvailable = 2 })
		n.waitProbes(1)
		n.wantReasons(status.VersionsBlocked, status.DeepProbeFailed)
		if _, roundTrips := b.requestCounts(); roundTrips != before {
			t.Errorf("%d deep probes after a failed metadata probe, want %d", roundTrips, before)
		}
		b.update(func(b *fakeTransit) { b.key.MinAvailable, b.deepErr = 0, nil })
		n.waitProbes(1)
		n.wantHealthy(1)
	})
}

func TestProbeIntervals(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		time.Sleep(time.Hour)
		synctest.Wait()
		reads, roundTrips := b.requestCounts()
		if wantReads, wantRoundTrips := 1+120, 1+12; reads != wantReads || roundTrips != wantRoundTrips {
			t.Errorf("%d metadata and %d deep probes in an hour, want %d and %d", reads, roundTrips, wantReads, wantRoundTrips)
		}
		if got := n.current.Load().Registry().Generation(); got != 1 {
			t.Errorf("generation %d after an hour without rotations, want 1", got)
		}
	})
}

func TestProbeRecoveryIsLogged(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.readErr = newFault(fault.Sealed) })
		time.Sleep(probeInterval + time.Second)
		synctest.Wait()
		b.update(func(b *fakeTransit) { b.readErr = nil })
		n.waitProbes(2)
		var got []string
		for _, e := range n.logRecords("status.probe") {
			got = append(got, fmt.Sprint(e["level"], " ", e["status"], " ", e["error_class"]))
		}
		want := []string{"WARN failed openbao_sealed", "WARN failed openbao_sealed", "INFO ok <nil>"}
		if !slices.Equal(got, want) {
			t.Errorf("logged %q, want %q", got, want)
		}
	})
}

func TestPanicFailsOnlyTheProbe(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.onDeep = func(int) { panic("a value that must not be logged") } })
		n.waitProbes(int(deepProbeInterval / probeInterval))
		n.wantReasons(status.DeepProbeFailed)
		// A successful metadata probe must not clear the failure.
		n.waitProbes(2)
		n.wantReasons(status.DeepProbeFailed)
		b.update(func(b *fakeTransit) { b.onDeep = nil })
		n.waitProbes(1)
		n.wantHealthy(1)
		if strings.Contains(n.log.String(), "must not be logged") {
			t.Error("the value of the panic was logged")
		}
	})
}

// These failures disable Encrypt and can outlast the grace timeout. A restarted node must still
// start, so that it can decrypt.
func TestStartSucceedsWhileEncryptionIsUnavailable(t *testing.T) {
	cases := []struct {
		name          string
		injectFault   func(n *node)
		reason        status.Reason
		checkRecovery func(n *node)
	}{
		{"encryption blocked during a rotation", func(n *node) {
			n.bao.update(func(b *fakeTransit) { b.key.MinEncryption, b.deepErr = 2, newFault(fault.VersionBlocked) })
		}, status.EncryptionBlocked, func(n *node) {
			n.bao.update(func(b *fakeTransit) { b.deepErr = nil })
			n.waitProbes(requiredObservations + int(activationDelay/probeInterval))
			n.wantHealthy(2)
		}},
		{"a save fails", (*node).breakStateFile, status.StateSaveFailed, func(n *node) {
			n.repairStorage()
			n.waitProbes(1)
			n.wantHealthy(1)
		}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			path := statePath(t)
			synctest.Test(t, func(t *testing.T) {
				b := newFakeTransit()
				first := newNode(t, b, path)
				first.start()
				first.stop()
				b.rotate()
				n := newNode(t, b, path)
				c.injectFault(n)
				n.start()
				defer func() { n.stop() }()
				if got := n.health().Reasons[0]; got != c.reason {
					t.Errorf("first reason %q, want %q", got, c.reason)
				}
				if n.current.Load().Registry() == nil {
					t.Error("no registry is published, which prevents decryption")
				}
				c.checkRecovery(n)
			})
		})
	}
}

func TestMetadataFailureIsPublishedBeforeDeepProbe(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		n.waitProbes(int(deepProbeInterval/probeInterval) - 1)
		var during []status.Reason
		b.update(func(b *fakeTransit) {
			b.key.MinAvailable = 2
			b.onDeep = func(int) { during = n.health().Reasons }
		})
		n.waitProbes(1) // metadata and deep are both due
		if len(during) != 1 || during[0] != status.VersionsBlocked {
			t.Errorf("reasons during the deep probe = %q, want versions_blocked", during)
		}
	})
}

// With upsert allowed, a deep probe could create a missing key (invariant 9 in
// docs/design/overview.md).
func TestNoEncryptWhileUpsertIsAllowed(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.upsertDisabled = false })
		n.waitProbes(1)
		_, before := b.requestCounts()
		n.waitProbes(2 * int(deepProbeInterval/probeInterval))
		if _, roundTrips := b.requestCounts(); roundTrips != before {
			t.Errorf("%d deep probes on a mount that allows upsert", roundTrips-before)
		}
		b.update(func(b *fakeTransit) { b.upsertDisabled = true })
		n.waitProbes(1)
		n.wantHealthy(1)
		if _, roundTrips := b.requestCounts(); roundTrips != before+1 {
			t.Errorf("got %d deep probes after upsert was disabled, want 1", roundTrips-before)
		}
	})
}

func TestStartRetriesOnIdentityDrift(t *testing.T) {
	path := statePath(t)
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		first := newNode(t, b, path)
		first.start()
		first.stop()
		original := b.key
		b.update(func(b *fakeTransit) { b.key.CreatedAtUnix = map[int]int64{1: 1} })
		n := newNode(t, b, path)
		defer func() { n.stop() }()
		time.AfterFunc(10*time.Second, func() { b.update(func(b *fakeTransit) { b.key = original }) })
		n.start()
		n.wantHealthy(1)
	})
}

func TestGraceTimeoutInterruptsHangingProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.hang = true
		n := newNode(t, b, statePath(t))
		defer n.stop()
		startedAt := time.Now()
		err := n.watcher.Start(t.Context(), time.Minute, time.Second, nil)
		var startErr *StartError
		if !errors.As(err, &startErr) || startErr.Reason != status.MetadataUnverified {
			t.Errorf("error %v, want metadata_unverified", err)
		}
		if elapsed := time.Since(startedAt); elapsed != time.Minute {
			t.Errorf("gave up after %v, want 1m", elapsed)
		}
	})
}

// The context is canceled after a probe reads new metadata but before it applies the metadata.
func TestProbeSavesNothingAfterCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		n := newNode(t, b, statePath(t))
		n.start()
		before := n.readFiles()
		ctx, cancel := context.WithCancel(t.Context())
		b.rotate()
		b.update(func(b *fakeTransit) { b.onUpsert = cancel })
		if err := n.watcher.lock(ctx); err != nil {
			t.Fatal(err)
		}
		n.watcher.runProbes(ctx, true, true)
		n.watcher.unlock()
		if n.readFiles() != before {
			t.Error("state was saved after cancellation")
		}
		b.update(func(b *fakeTransit) { b.onUpsert = nil })
		n.stop()
	})
}

// The state file is one generation ahead of the checkpoint, and startup cannot complete the save.
// The provider must start anyway and complete it later.
func TestInterruptedSaveCompletesAfterStorageRecovers(t *testing.T) {
	path := statePath(t)
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		first := newNode(t, b, path)
		first.start()
		b.rotate()
		first.breakCheckpoint()
		first.waitProbes(1)
		first.stop()

		first.repairStorage() // opening the store removes leftovers
		n := newNode(t, b, path)
		n.breakCheckpoint()
		n.start()
		defer func() { n.stop() }()
		n.wantReasons(status.StateSaveFailed)
		n.repairStorage()
		time.Sleep(1100 * time.Millisecond)
		synctest.Wait()
		n.wantHealthy(1)
		if n.pending() == nil {
			t.Error("the pending version from the interrupted save was lost")
		}
	})
}

func TestFailedProbeIsRetriedEarly(t *testing.T) {
	for name, injectFault := range map[string]func(*fakeTransit, error){
		"metadata": func(b *fakeTransit, err error) { b.readErr = err },
		"deep":     func(b *fakeTransit, err error) { b.deepErr = err },
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
				time.Sleep(deepProbeInterval - time.Second) // Both probes are due in one second.
				b.update(func(b *fakeTransit) { injectFault(b, newFault(fault.Unavailable)) })
				for n.health().Healthy {
					time.Sleep(100 * time.Millisecond)
				}
				b.update(func(b *fakeTransit) { injectFault(b, nil) })
				time.Sleep(1100 * time.Millisecond)
				synctest.Wait()
				n.wantHealthy(1)
			})
		})
	}
}

// The provider recovers within a quarter of the outage duration or one second, whichever is longer.
// During a long outage, it probes no more often than usual.
func TestProbeRetryBackoff(t *testing.T) {
	for _, outage := range []time.Duration{500 * time.Millisecond, 14 * time.Second, time.Minute, time.Hour} {
		withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
			b.update(func(b *fakeTransit) { b.readErr = newFault(fault.Unavailable) })
			n.waitProbes(1)
			time.Sleep(outage)
			before, _ := b.requestCounts()
			b.update(func(b *fakeTransit) { b.readErr = nil })
			maxDelay := min(max(outage/4, time.Second), probeInterval)
			time.Sleep(maxDelay + time.Millisecond)
			synctest.Wait()
			n.wantHealthy(1)
			if reads, _ := b.requestCounts(); reads != before+1 {
				t.Errorf("%d probes within %v, after an outage of %v", reads-before, maxDelay, outage)
			}
		})
	}
}

func TestFailedDiscoveryTriggersEarlyProbe(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.readErr = newFault(fault.TimedOut) })
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Fatalf("error %v, want DiscoveryFailed", err)
		}
		b.update(func(b *fakeTransit) { b.readErr = nil })
		time.Sleep(1100 * time.Millisecond)
		synctest.Wait()
		n.wantHealthy(1)
	})
}

func TestStaleResponseIsNotReportedAsRollback(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		old := b.key
		b.rotate()
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval) + 1)
		n.wantHealthy(2)
		b.update(func(b *fakeTransit) { b.staleKey = &old })
		n.waitProbes(1)
		n.wantHealthy(2)
		b.update(func(b *fakeTransit) { b.key = old })
		n.waitProbes(1)
		n.wantReasons(status.VersionRollback)
	})
}

// The metadata probe detects the missing capabilities and confirms them with a deep probe.
func TestRevokedCapabilitiesAreDetectedByNextProbe(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.update(func(b *fakeTransit) { b.denied, b.deepErr = true, newFault(fault.PolicyDenied) })
		n.waitProbes(1)
		n.wantReasons(status.DeepProbeFailed)
		b.update(func(b *fakeTransit) { b.denied, b.deepErr = false, nil })
		n.waitProbes(1)
		n.wantHealthy(1)
	})
}
