package watch

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	nodereport "github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/store"
)

func TestBootstrapAdoptsRotatedKey(t *testing.T) {
	for name, c := range map[string]struct {
		age     time.Duration // age of version 3 according to OpenBao
		active  int
		adopted []int
	}{
		"long after the rotations":  {time.Hour, 3, []int{1, 2, 3}},
		"right after the rotations": {time.Second, 1, []int{1, 2}},
		"without OpenBao's clock":   {0, 3, []int{1, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFakeTransit()
				old := b.key // Bootstrap must ignore this stale standby response.
				b.rotate()
				b.rotate()
				b.staleKey = &old
				n := newNode(t, b, statePath(t))
				if c.age != 0 {
					n.watcher.opts.Clock = func(context.Context) time.Time { return time.Unix(b.key.CreatedAtUnix[3], 0).Add(c.age) }
				}
				n.start()
				defer n.stop()
				n.wantHealthy(c.active)
				b.update(func(b *fakeTransit) { b.staleKey = nil })
				wantOrigin := func() {
					t.Helper()
					if d := n.report().Registry; d.Origin != nodereport.OriginAdopted || !slices.Equal(d.AdoptedVersions, c.adopted) {
						t.Errorf("report does not show the adopted versions: %+v", d)
					}
				}
				wantOrigin()
				if records := n.logRecords("registry.created"); len(records) != 1 || records[0]["origin"] != "adopted" {
					t.Errorf("got registry.created records %v, want one with origin adopted", records)
				}
				n.waitProbes(requiredObservations + int(activationDelay/probeInterval))
				n.wantHealthy(3)
				b.rotate()
				n.waitProbes(1)
				wantOrigin()
			})
		})
	}
}

// oneHourAfterRotation is an Options.Clock that returns one hour after the last rotation.
func (b *fakeTransit) oneHourAfterRotation(context.Context) time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Unix(b.key.CreatedAtUnix[b.key.Latest], 0).Add(time.Hour)
}

func TestMemoryMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		start := func(retiredBefore int) *node {
			n := newNode(t, b, statePath(t))
			n.watcher.opts.Store = store.Memory{}
			n.watcher.opts.Rules.InMemory, n.watcher.opts.Rules.RetiredBefore = true, retiredBefore
			n.watcher.opts.Clock = b.oneHourAfterRotation
			n.start()
			t.Cleanup(n.stop)
			if files, _ := filepath.Glob(n.path + "*"); !slices.Equal(files, []string{n.path + ".lock"}) { // newNode creates the lock file.
				t.Errorf("got files %q, want only the lock file", files)
			}
			return n
		}
		n := start(0)
		n.rotateTo(2)
		if d := n.report(); d.Preflight.Result != nodereport.Pass ||
			d.Registry.Checkpoint != nodereport.CheckpointNone || d.Observations.State.ConfirmedAt != "" {
			t.Errorf("unexpected report in memory mode: %+v, %+v", d.Preflight, d.Registry)
		}
		if _, failure := n.current.Load().RetirementPlan(time.Now(), 2); failure == nil || failure.Reason != registry.InMemory ||
			!strings.Contains(failure.NextStep, registry.MemoryModeRemedy(2)) {
			t.Errorf("RetirementPlan returned %+v, want state_in_memory with its remedy", failure)
		}

		restarted := start(2)
		restarted.wantHealthy(2)
		restarted.wantStates(stateRemoved, stateActive)
		if plan, failure := restarted.current.Load().RetirementPlan(time.Now(), 2); failure != nil || len(plan.RemovedVersions) != 0 {
			t.Errorf("RetirementPlan() = %+v, %+v, want an empty plan", plan, failure)
		}
		b.setMinDecryption(2)
		restarted.waitProbes(1)
		restarted.wantHealthy(2)
		n.wantReasons(status.VersionsBlocked)
		facts := n.facts()
		want := facts.Registry.Validate(facts.Metadata.Seen, registry.Rules{InMemory: true})
		records := n.logRecords("status.probe")
		if got := records[len(records)-1]["error"]; got != fmt.Sprint(want) {
			t.Errorf("logged error %q, want %q", got, want)
		}
	})
}

// Startup fails until the version named by state.retiredBefore exists, which stops a rollout at its
// first replica.
func TestStartRejectsRetiredBeforeAboveLatest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.rotate()
		n := newNode(t, b, statePath(t))
		defer n.stop()
		n.watcher.opts.Store = store.Memory{}
		n.watcher.opts.Rules.InMemory, n.watcher.opts.Rules.RetiredBefore = true, 3
		n.watcher.opts.Clock = b.oneHourAfterRotation
		var failure *StartError
		if err := n.watcher.Start(t.Context(), time.Minute, time.Second, nil); !errors.As(err, &failure) ||
			failure.Permanent || failure.Reason != status.RetiredTooFar ||
			!strings.Contains(err.Error(), "state.retiredBefore 3") {
			t.Errorf("Start() = %v, want a retryable retired_too_far error that names the setting", err)
		}
		time.AfterFunc(time.Hour, b.rotate)
		if err := n.watcher.Start(t.Context(), 0, time.Minute, nil); err != nil {
			t.Fatal(err)
		}
		n.watcher.MarkServing(t.Context())
		n.wantHealthy(3)
	})
}

// Saved state would tie the node to a configuration that may be incorrect.
func TestFailedFirstStartSavesNoState(t *testing.T) {
	path := statePath(t)
	synctest.Test(t, func(t *testing.T) {
		start := func(change func(n *node, b *fakeTransit), open func() error) error {
			t.Helper()
			b := newFakeTransit()
			n := newNode(t, b, path)
			defer n.stop()
			change(n, b)
			err := n.watcher.Start(t.Context(), time.Minute, time.Second, open)
			if files, _ := filepath.Glob(path + "*"); !slices.Equal(files, []string{path + ".lock"}) {
				t.Errorf("files %q, want only the lock", files)
			}
			return err
		}
		unknownGroup := errors.New("the socket's group cannot be set")
		if err := start(func(*node, *fakeTransit) {}, func() error { return unknownGroup }); !errors.Is(err, unknownGroup) {
			t.Errorf("Start() = %v, want the socket error", err)
		}
		if err := start(func(_ *node, b *fakeTransit) { b.deepErr = newFault(fault.PolicyDenied) }, nil); err == nil {
			t.Error("Start succeeded although the deep probe failed")
		}
		startedAt := time.Now()
		err := start(func(n *node, _ *fakeTransit) { n.watcher.opts.RequireState = true }, nil)
		var failure *StartError
		if !errors.As(err, &failure) || !failure.Permanent || failure.Reason != status.StateUnavailable || time.Since(startedAt) != 0 {
			t.Errorf("error %v after %v, want an immediate, permanent state_unavailable error", err, time.Since(startedAt))
		}
	})
}

// An unknown key_id with this provider's annotations suggests that transit.keyName is wrong. A node
// that loaded its state only warns.
func TestKeyMismatchWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.rotate()
		b.key.MinDecryption = 2
		b.update(func(b *fakeTransit) { delete(b.key.CreatedAtUnix, 1) })
		first := newNode(t, b, statePath(t))
		first.start()
		first.stop()
		n := newNode(t, b, first.path)
		n.start()
		defer n.stop()
		discover := func(version int, created int64, plugin string) {
			t.Helper()
			k, err := testScope.Bind(version, created)
			if err != nil {
				t.Fatal(err)
			}
			annotations := k.Annotations("v1")
			annotations["provider.kms.openbao.org"] = []byte(plugin)
			time.Sleep(probeInterval)
			if err := n.watcher.Discover(t.Context(), k.KeyID(), annotations); err != nil {
				t.Fatal(err)
			}
			n.wantHealthy(2)
		}
		hasWarning := func() bool {
			check := n.report().Preflight.Checks[slices.Index(nodereport.CheckIDs, nodereport.CheckKeyIDDeterministic)]
			return check.Reason == "key_mismatch_suspected" && check.Result == nodereport.Warn &&
				len(n.logRecords("key_mismatch_suspected")) == 1
		}
		discover(2, 77, "other-provider")
		discover(1, 77, "openbao-transit") // Version 1 is blocked, so it cannot be compared.
		// Version 1 was not listed at bootstrap and is now unblocked.
		b.update(func(b *fakeTransit) {
			b.key.MinDecryption, b.key.CreatedAtUnix = 1, map[int]int64{1: 1715803200, 2: 1715803202}
		})
		discover(1, 1715803200, "openbao-transit")
		if e, known := n.current.Load().Registry().Lookup(testScope.KeyID(1, 1715803200)); !known || e.State != registry.Retired {
			t.Error("discovery did not add the unblocked version")
		}
		if hasWarning() {
			t.Error("got key_mismatch_suspected for another provider's data, a blocked version or a valid key_id")
		}
		discover(1, 77, "openbao-transit")
		discover(1, 78, "openbao-transit")
		if !hasWarning() {
			t.Errorf("key_mismatch_suspected was not reported exactly once; log:\n%s", n.log)
		}
	})
}

func TestKeyMismatchStopsEncryptAfterBootstrap(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, _ *fakeTransit) {
		peerBinding, err := testScope.Bind(1, 77)
		if err != nil {
			t.Fatal(err)
		}
		if err := n.watcher.Discover(t.Context(), peerBinding.KeyID(), peerBinding.Annotations("v1")); err != nil {
			t.Fatal(err)
		}
		n.wantReasons(status.IdentityDrift)
		if len(n.logRecords("key_mismatch_suspected")) != 1 {
			t.Error("key_mismatch_suspected was not logged exactly once")
		}
	})
}

// While the first save keeps failing, the key may be rotated and peers may retire the old version.
func TestFailedFirstSaveBootstrapsFromCurrentMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		n := newNode(t, b, statePath(t))
		n.breakStateFile()
		time.AfterFunc(time.Hour, b.rotate)
		time.AfterFunc(2*time.Hour, n.repairStorage)
		if err := n.watcher.Start(t.Context(), 0, time.Minute, nil); err != nil {
			t.Fatal(err)
		}
		defer n.stop()
		n.watcher.MarkServing(t.Context())
		n.wantHealthy(2)
	})
}
