package watch

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
)

// breakStateFile and breakCheckpoint make saves fail on the real file system by creating a
// directory at the path of a temporary file. The first fails a save before any change, and the
// second fails it after the state file is written. repairStorage reverts both.
func (n *node) breakStateFile()  { n.blockPath(n.path + ".tmp") }
func (n *node) breakCheckpoint() { n.blockPath(n.path + ".checkpoint.tmp") }

func (n *node) blockPath(name string) {
	n.t.Helper()
	if err := os.Mkdir(name, 0o700); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) repairStorage() {
	n.t.Helper()
	os.Remove(n.path + ".tmp")
	os.Remove(n.path + ".checkpoint.tmp")
}

func (n *node) isDegraded() bool { return n.current.Load().Facts().Persistence.Degraded }

// readFiles returns the contents of the state file and the checkpoint.
func (n *node) readFiles() [2]string {
	n.t.Helper()
	var out [2]string
	for i, name := range []string{n.path, n.path + ".checkpoint"} {
		content, err := os.ReadFile(name)
		if err != nil && !os.IsNotExist(err) {
			n.t.Fatal(err)
		}
		out[i] = string(content)
	}
	return out
}

func TestFailedObservationSaveKeepsProviderHealthy(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(1) // pending, one observation
		before := n.readFiles()
		n.breakStateFile()
		n.waitProbes(5)
		n.wantHealthy(1)
		if !n.isDegraded() {
			t.Error("a failed save is outstanding and persistence_degraded is not set")
		}
		if got := n.pending().StableObservations; got != 1 {
			t.Errorf("%d observations published, only 1 is durable", got)
		}
		if n.readFiles() != before {
			t.Error("a failed save changed a file")
		}
		// The other conditions of the observation-only exception still apply.
		b.update(func(b *fakeTransit) { b.key.MinEncryption = 2 })
		n.waitProbes(1)
		n.wantReasons(status.EncryptionBlocked)
		b.update(func(b *fakeTransit) { b.key.MinEncryption = 0 })

		n.repairStorage()
		n.waitProbes(1)
		n.wantHealthy(1)
		if n.isDegraded() {
			t.Error("persistence_degraded is still set after the repair")
		}
		// Recovery saves exactly the attempted registry. Later probes added no observations.
		if got := n.pending().StableObservations; got != 2 {
			t.Errorf("%d observations after the repair, want 2", got)
		}
		if len(n.logRecords("registry.recovered")) != 1 {
			t.Error("registry.recovered was not logged once")
		}
		n.waitProbes(1 + int(activationDelay/probeInterval))
		n.wantHealthy(2)
	})
}

func TestToleratedSaveFailureIsLoggedAndCounted(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(1)
		n.breakStateFile()
		const failures = 3
		n.waitProbes(failures)
		n.wantHealthy(1)
		n.repairStorage()
		n.waitProbes(2)
		if got := n.countProbeWarnings(status.StateSaveFailed); got != failures {
			t.Errorf("%d warnings, want %d", got, failures)
		}
		if got := n.probes.count(status.StateSaveFailed); got != failures {
			t.Errorf("%d probes were counted as failed, want %d", got, failures)
		}
	})
}

// rollBack removes the latest version, as the restore of an older snapshot does.
func rollBack(b *fakeTransit) {
	b.key.CreatedAtUnix = maps.Clone(b.key.CreatedAtUnix)
	delete(b.key.CreatedAtUnix, b.key.Latest)
	b.key.Latest--
}

func TestFailedObservationSaveDoesNotHideRollback(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(1)
		n.breakStateFile()
		n.waitProbes(1)
		n.wantHealthy(1)
		b.update(rollBack)
		n.waitProbes(1)
		n.wantReasons(status.VersionRollback)
	})
}

// Only the recovered registry contains the version that OpenBao has lost in the meantime.
func TestRecoveredSaveIsValidatedBeforeHealthReturns(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		n.breakStateFile()
		b.rotate()
		n.waitProbes(1)
		n.wantReasons(status.StateSaveFailed)
		b.update(rollBack)
		n.repairStorage()
		// Stop at the probe that recovers the save, because the next one validates in any case.
		for n.isDegraded() {
			time.Sleep(100 * time.Millisecond)
			synctest.Wait()
		}
		n.wantReasons(status.VersionRollback)
	})
}

// The observation-only exception does not apply once the state file has changed.
func TestPartiallySavedObservationMakesProviderUnhealthy(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(1)
		n.breakCheckpoint()
		n.waitProbes(1)
		n.wantReasons(status.StateSaveFailed)
		n.waitProbes(3)
		n.wantReasons(status.StateSaveFailed)
		n.repairStorage()
		n.waitProbes(1)
		n.wantHealthy(1)
		if got := n.pending().StableObservations; got != 2 {
			t.Errorf("%d observations after the repair, want 2", got)
		}
	})
}

func TestNewVersionIsSavedBeforePublishing(t *testing.T) {
	for name, injectFault := range map[string]func(*node){"state file": (*node).breakStateFile, "checkpoint": (*node).breakCheckpoint} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
				injectFault(n)
				b.rotate()
				n.waitProbes(2)
				n.wantReasons(status.StateSaveFailed)
				if n.pending() != nil {
					t.Error("the pending snapshot was published before it was saved")
				}
				if _, known := n.current.Load().Registry().Lookup(firstKeyID(n)); !known {
					t.Error("version 1 is missing from the registry")
				}
				n.repairStorage()
				n.waitProbes(1)
				n.wantHealthy(1)
				if got := n.pending(); got == nil || got.StableObservations != 1 {
					t.Errorf("pending after the repair: %+v, want 1 observation", got)
				}
			})
		})
	}
}

func TestRecoveredSaveStartsFullActivationDelay(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(requiredObservations - 1)
		n.breakStateFile()
		n.waitProbes(20) // far longer than the delay
		n.wantHealthy(1)
		n.repairStorage()
		n.waitProbes(1) // durable and validated: the delay starts here
		n.waitProbes(int(activationDelay/probeInterval) - 1)
		n.wantHealthy(1)
		n.waitProbes(1)
		n.wantHealthy(2)
	})
}

func TestRecoveredPromotionRequiresDeepProbe(t *testing.T) {
	for name, injectFault := range map[string]func(*node){"state file": (*node).breakStateFile, "checkpoint": (*node).breakCheckpoint} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
				b.rotate()
				n.waitProbes(requiredObservations + int(activationDelay/probeInterval) - 1)
				injectFault(n)
				n.waitProbes(2)
				n.wantReasons(status.StateSaveFailed)
				if got := n.current.Load().Registry().Active().TransitVersion; got != 1 {
					t.Fatalf("version %d was published before it was saved", got)
				}
				b.update(func(b *fakeTransit) { b.deepErr = newFault(fault.Unavailable) })
				n.repairStorage()
				n.waitProbes(1)
				n.wantReasons(status.DeepProbeFailed)
				b.update(func(b *fakeTransit) { b.deepErr = nil })
				n.waitProbes(1)
				n.wantHealthy(2)
			})
		})
	}
}

func TestConflictDuringRecoveryIsPermanent(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.waitProbes(1)
		original := n.readFiles()
		n.breakStateFile()
		n.waitProbes(1)
		// Change one byte to simulate a manual edit or a file copied from a peer.
		modified := bytes.Replace([]byte(original[0]), []byte("transitVersion"), []byte("TransitVersion"), 1)
		if err := os.WriteFile(n.path, modified, 0o600); err != nil {
			t.Fatal(err)
		}
		n.repairStorage()
		n.waitProbes(1)
		n.wantReasons(status.StateConflict)
		if n.readFiles()[0] != string(modified) {
			t.Error("the conflicting file was overwritten")
		}
		if err := os.WriteFile(n.path, []byte(original[0]), 0o600); err != nil {
			t.Fatal(err)
		}
		n.waitProbes(3)
		n.wantReasons(status.StateConflict)
		remedy := problem.FromError(n.store.Retry()).NextStep
		logged := slices.ContainsFunc(n.logRecords("status.probe"), func(record map[string]any) bool {
			return strings.Contains(fmt.Sprint(record["error"]), remedy)
		})
		if remedy == "" || !logged {
			t.Errorf("log does not contain the store's remedy %q", remedy)
		}
	})
}

func TestExternalFileChangesCauseConflict(t *testing.T) {
	cases := []struct {
		name        string
		injectFault func(n *node)
	}{
		{"state edited", func(n *node) { replaceInFile(n.t, n.path, "\n", " \n") }},
		{"state deleted", func(n *node) { os.Remove(n.path) }},
		{"checkpoint edited", func(n *node) { replaceInFile(n.t, n.path+".checkpoint", "\"generation\": ", "\"generation\": 1") }},
		{"checkpoint deleted", func(n *node) { os.Remove(n.path + ".checkpoint") }},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
				b.rotate()
				n.waitProbes(1)
				original := n.readFiles()
				c.injectFault(n)
				modified := n.readFiles()
				n.waitProbes(3)
				n.wantReasons(status.StateConflict)
				if n.readFiles() != modified {
					t.Error("the provider overwrote the conflicting files")
				}
				if n.current.Load().Registry() == nil {
					t.Error("known data can no longer be decrypted")
				}
				for i, name := range []string{n.path, n.path + ".checkpoint"} {
					if err := os.WriteFile(name, []byte(original[i]), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				n.waitProbes(1)
				n.wantHealthy(1)
			})
		})
	}
}

func replaceInFile(t *testing.T, name, old, new string) {
	t.Helper()
	content, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, bytes.Replace(content, []byte(old), []byte(new), 1), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestReplacedStateDirectoryCausesConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		if err := os.Mkdir(dir+"/state", 0o700); err != nil {
			t.Fatal(err)
		}
		n := newNode(t, newFakeTransit(), dir+"/state/key-registry.json")
		n.start()
		defer n.stop()
		if err := os.Rename(dir+"/state", dir+"/moved"); err != nil {
			t.Fatal(err)
		}
		n.waitProbes(1)
		n.wantReasons(status.StateUnavailable)
		if err := os.Mkdir(dir+"/state", 0o700); err != nil {
			t.Fatal(err)
		}
		n.waitProbes(1)
		n.wantReasons(status.StateConflict)
		if files, _ := os.ReadDir(dir + "/state"); len(files) != 0 {
			t.Errorf("the provider wrote %v into the replacement directory", files)
		}
		os.Remove(dir + "/state")
		if err := os.Rename(dir+"/moved", dir+"/state"); err != nil {
			t.Fatal(err)
		}
		n.waitProbes(1)
		n.wantHealthy(1)
	})
}

// Every synctest bubble starts at the same time, so the restarted node's clock is an hour behind.
func TestRotationToleratesClockRegression(t *testing.T) {
	path := statePath(t)
	b := newFakeTransit()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour)
		first := newNode(t, b, path)
		first.start()
		b.rotate()
		first.waitProbes(requiredObservations)
		first.stop()
	})
	synctest.Test(t, func(t *testing.T) {
		second := newNode(t, b, path)
		second.start()
		defer second.stop()
		stable := second.pending().StableAtUnix
		second.waitProbes(int(activationDelay/probeInterval) - 1)
		second.wantHealthy(1)
		second.waitProbes(1)
		second.wantHealthy(2)
		if got := second.current.Load().Registry().Active().PromotedAtUnix; got != stable {
			t.Errorf("promotedAtUnix %d, want the floor %d", got, stable)
		}
		if got := second.current.Load().Registry().Active().StableAtUnix; got != stable {
			t.Errorf("stableAtUnix was rewritten from %d to %d", stable, got)
		}
		if len(second.logRecords("clock.regressed")) != 1 {
			t.Error("clock.regressed was not logged once")
		}
	})
}

func TestDiscoveryWhileSaveIsOutstanding(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotate()
		n.breakStateFile()
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Fatalf("error %v, want DiscoveryFailed", err)
		}
		if _, known := n.current.Load().Registry().Lookup(unknownKeyID()); known {
			t.Error("an identity was published before it was saved")
		}
		n.wantReasons(status.StateSaveFailed)
		// The version decrypts without being recorded, so no further attempt is needed.
		if _, known := n.current.Load().Lookup(unknownKeyID()); !known {
			t.Error("the unsaved version is not available to Decrypt")
		}
		n.waitProbes(1)
		before, _ := b.requestCounts()
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); err != nil {
			t.Fatal(err)
		}
		if reads, _ := b.requestCounts(); reads != before {
			t.Error("discovery read metadata while a save was outstanding")
		}
		n.repairStorage()
		n.waitProbes(1)
		n.wantHealthy(1)
		if e, known := n.current.Load().Registry().Lookup(unknownKeyID()); !known || e.State != registry.Pending {
			t.Error("the discovered version is not pending after recovery")
		}
	})
}

// A discovery while the state file is temporarily missing must not make the conflict permanent.
func TestConflictDuringDiscoveryIsRecoverable(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		moved := n.path + ".moved"
		if err := os.Rename(n.path, moved); err != nil {
			t.Fatal(err)
		}
		b.rotate()
		if err := n.watcher.Discover(t.Context(), unknownKeyID(), nil); fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Fatalf("error %v, want DiscoveryFailed", err)
		}
		n.wantReasons(status.StateConflict)
		if err := os.Rename(moved, n.path); err != nil {
			t.Fatal(err)
		}
		n.waitProbes(1)
		n.wantHealthy(1)
		if n.pending() == nil {
			t.Error("the new version was not added")
		}
	})
}

// The provider warns before the state file is full and then continues to encrypt with the active
// version.
func TestFullStateFileStopsOnlyRotations(t *testing.T) {
	withNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		b.rotateTimes(1499)
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval))
		n.wantHealthy(1500)
		if len(n.logRecords("registry.nearly_full")) != 0 {
			t.Error("registry.nearly_full was logged for a half-full state file")
		}
		b.rotateTimes(1000)
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval))
		n.wantHealthy(2500)
		if len(n.logRecords("registry.nearly_full")) == 0 {
			t.Error("registry.nearly_full was not logged at 90 percent of the limit")
		}
		files := n.readFiles()
		b.rotateTimes(500)
		n.waitProbes(3)
		n.wantHealthy(2500)
		if n.readFiles() != files {
			t.Error("the files were changed")
		}
		if err := n.watcher.Discover(t.Context(), testScope.KeyID(3000, 1715803200+3000),
			nil); fault.CauseOf(err) != fault.DiscoveryFailed {
			t.Errorf("Discover() with a full state file = %v, want DiscoveryFailed", err)
		}
		n.wantHealthy(2500)
	})
}
