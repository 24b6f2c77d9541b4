package retire

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/testutil/must"
)

// assertChange verifies that the report describes the transition from before to after.
func assertChange(t *testing.T, r *output.Report, applied bool, before, after *registry.Registry, versions []int) {
	t.Helper()
	if r.Result != report.Pass || r.Change == nil {
		t.Fatalf("got result %s and change %+v, want a pass with a change", r.Result, r.Change)
	}
	c := r.Change
	gotVersions := c.RemovedVersions
	if r.Kind == output.KindRestoration {
		gotVersions = c.RestoredVersions
	}
	if c.Applied != applied || !slices.Equal(gotVersions, versions) || gotVersions == nil || c.StateHash != before.Hash() ||
		c.NextStateHash != after.Hash() || c.NextGeneration != after.Generation() ||
		c.ActiveKeyIDHash != after.Active().Binding.KeyIDHash() {
		t.Errorf("got change %+v, want versions %v, from %s to generation %d, %s", c, versions, before.Hash(), after.Generation(), after.Hash())
	}
	if len(r.Next) == 0 || !slices.Equal(r.Next[0].Commands, []string{"systemctl start bao-kms-provider"}) {
		t.Errorf("the first step is not to start the provider: %+v", r.Next)
	}
}

// Expected checks when Apply saves without NextStateHash, saves with it, and finds the plan already
// applied.
var (
	savedChecks             = []string{"state.lock pass", "plan.reviewed pass", "retirement.allowed pass", "state.saved pass"}
	savedWithNextHashChecks = []string{"state.lock pass", "plan.reviewed pass",
		"retirement.allowed pass", "plan.outcome pass", "state.saved pass"}
	alreadyAppliedChecks = []string{"state.lock pass", "plan.reviewed pass"}
)

// Apply saves exactly the planned registry, and repeating it changes nothing.
func TestRetireAndRestore(t *testing.T) {
	for _, withNextHash := range []bool{false, true} {
		t.Run(fmt.Sprintf("withNextHash=%v", withNextHash), func(t *testing.T) {
			f := newFixture(t)
			initial := f.rotateTo(3)
			want, _, err := initial.Retire(f.md, rules, 3)
			must.Succeed(f.t, err)
			reviewed, checks := reviewState(initial), savedChecks
			if withNextHash {
				reviewed, checks = reviewTransition(initial, want), savedWithNextHashChecks
			}
			report := f.mustRun(f.newRetireJob(3, reviewed), checks...)
			assertChange(t, report, true, initial, want, []int{1, 2})
			if report.Kind != output.KindRetirement || report.Change.BeforeVersion != 3 ||
				report.Provider.Fingerprint != f.config.Fingerprint() {
				t.Errorf("unexpected kind, BeforeVersion or fingerprint in report %+v", report)
			}
			if got := f.savedRegistry(); got.Hash() != want.Hash() {
				t.Fatalf("saved state hash = %s, want %s", got.Hash(), want.Hash())
			}
			if last := report.Checks[len(report.Checks)-1]; !strings.Contains(last.Message, want.Hash()) {
				t.Errorf("message %q does not contain the new state hash", last.Message)
			}

			// Repeat the same command.
			files, inspections := f.readStateDir(), f.inspections
			assertChange(t, f.mustRun(f.newRetireJob(3, reviewed), alreadyAppliedChecks...), true, want, want, nil)
			if f.inspections != inspections {
				t.Error("Apply queried OpenBao although the plan was already applied")
			}
			// A new plan for the updated registry is a no-op.
			assertChange(t,
				f.mustRun(f.newRetireJob(3, reviewState(want)), "state.lock pass", "plan.reviewed pass", "retirement.allowed pass"),
				false, want, want, nil)
			assertChange(t,
				f.mustRun(f.newRetireJob(3, reviewTransition(want, want)), "state.lock pass",
					"plan.reviewed pass", "retirement.allowed pass", "plan.outcome pass"), false, want, want, nil)
			f.assertStateUnchanged(files)

			restored, _, err := want.Restore(f.md, rules, []int{1})
			must.Succeed(f.t, err)
			reviewed, checks = reviewState(want),
				[]string{"state.lock pass", "plan.reviewed pass", "restoration.allowed pass", "state.saved pass"}
			if withNextHash {
				reviewed, checks = reviewTransition(want, restored),
					[]string{"state.lock pass", "plan.reviewed pass", "restoration.allowed pass", "plan.outcome pass", "state.saved pass"}
			}
			assertChange(t, f.mustRun(f.newRestoreJob([]int{1}, reviewed), checks...), true, want, restored, []int{1})
			if got := f.savedRegistry(); got.Hash() != restored.Hash() {
				t.Fatalf("saved state hash = %s, want %s", got.Hash(), restored.Hash())
			}
			files = f.readStateDir()
			assertChange(t, f.mustRun(f.newRestoreJob([]int{1}, reviewed), alreadyAppliedChecks...), true, restored, restored, nil)
			f.assertStateUnchanged(files)
		})
	}
}

// min_decryption_version already blocks the versions to remove.
func TestApplyRecoversFromRaisedMinVersion(t *testing.T) {
	f := newFixture(t)
	initial := f.rotateTo(3)
	f.md = newMetadata(4, 3) // The key was also rotated, which the blocked node could not observe.
	want, _, err := initial.Retire(f.md, rules, 3)
	must.Succeed(f.t, err)
	assertChange(t, f.mustRun(f.newRetireJob(3, reviewTransition(initial, want)), savedWithNextHashChecks...),
		true, initial, want, []int{1, 2})
	if err := f.savedRegistry().Validate(f.md, rules); err != nil {
		t.Errorf("the recovered registry does not validate: %v", err)
	}
}

func TestApplyRejectsWithoutWriting(t *testing.T) {
	hash := ReviewedPlan{StateHash: "sha256:" + strings.Repeat("0", 64)}
	cases := []struct {
		name     string
		arrange  func(f *fixture)
		expected ReviewedPlan // defaults to the current state hash
		checks   []string
		wantText string // if empty, the check must contain the error from package store
	}{
		{"stale plan", nil, hash, []string{"state.lock pass", "plan.reviewed plan_stale"}, "generation 5 with state hash sha256:"},
		{"active version is not the latest", func(f *fixture) { f.md = newMetadata(4, 0) }, ReviewedPlan{},
			[]string{"state.lock pass", "plan.reviewed pass", "retirement.allowed active_not_latest"}, "3"},
		{"state file rolled back", func(f *fixture) {
			old := f.readStateDir()
			must.Succeed(f.t, f.saveNextGeneration())
			must.Succeed(f.t, os.WriteFile(f.config.State.Path, []byte(old["registry.json"]), 0o600))
		}, hash, []string{"state.lock pass", "registry.state state_unavailable"}, ""},
		{"damaged checkpoint", func(f *fixture) {
			must.Succeed(f.t, os.WriteFile(f.config.State.Path+".checkpoint", []byte("{"), 0o600))
		}, hash, []string{"state.lock pass", "registry.state state_unavailable"}, ""},
		{"state file is a symlink", func(f *fixture) {
			must.Succeed(f.t, os.Rename(f.config.State.Path, f.config.State.Path+".real"))
			must.Succeed(f.t, os.Symlink(f.config.State.Path+".real", f.config.State.Path))
		}, hash, []string{"state.lock pass", "registry.state state_unavailable"}, ""},
		{"world-writable directory", func(f *fixture) { must.Succeed(f.t, os.Chmod(filepath.Dir(f.config.State.Path), 0o777)) }, hash,
			[]string{"state.lock state_unavailable"}, "0777"},
		{"no directory", func(f *fixture) {
			must.Succeed(f.t, os.RemoveAll(filepath.Dir(f.config.State.Path)))
			f.expectNoStateDir()
		}, hash,
			[]string{"state.lock state_unavailable"}, ""},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			expected := reviewState(f.rotateTo(3))
			if c.expected != (ReviewedPlan{}) {
				expected = c.expected
			}
			if c.arrange != nil {
				c.arrange(f)
			}
			var before map[string]string
			if c.name != "no directory" {
				before = f.readStateDir()
			}
			r := f.mustRun(f.newRetireJob(3, expected), c.checks...)
			last := r.Checks[len(r.Checks)-1]
			if c.wantText == "" {
				c.wantText = problem.FromError(f.loadError()).Message()
			}
			if r.Result != report.Fail || r.Change != nil || len(r.Next) > 0 ||
				!strings.Contains(last.Message+"; "+last.NextStep, c.wantText) {
				t.Errorf("got result %s, change %+v, last check %+v; want %q", r.Result, r.Change, last, c.wantText)
			}
			if before != nil {
				f.assertStateUnchanged(before)
			}
		})
	}
}

// loadError returns the error from opening or loading the state. It fails the test if both succeed.
func (f *fixture) loadError() error {
	f.t.Helper()
	s, err := store.Open(f.config.State.Path)
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err = s.Load(f.config.Fingerprint()); err == nil {
		f.t.Fatal("Load succeeded, want an error")
	}
	return err
}

func (f *fixture) saveNextGeneration() error {
	r, _, err := f.savedRegistry().Observe(newMetadata(f.md.Latest+1, 0), rules, 1_750_000_000)
	if err == nil {
		f.writeState(r)
	}
	return err
}

// expectNoStateDir verifies at the end of the test that the state directory does not exist.
func (f *fixture) expectNoStateDir() {
	f.t.Cleanup(func() {
		if _, err := os.Stat(filepath.Dir(f.config.State.Path)); !os.IsNotExist(err) {
			f.t.Errorf("Stat(state directory) = %v, want a not-exist error", err)
		}
	})
}

func TestApplyDoesNotCreateState(t *testing.T) {
	f := newFixture(t)
	r := f.mustRun(f.newRetireJob(2, ReviewedPlan{StateHash: "sha256:" + strings.Repeat("0", 64)}),
		"state.lock pass", "registry.state state_unavailable")
	if r.Change != nil || r.Checks[1].NextStep != startOnce {
		t.Errorf("got report %+v, want no change and advice to start the provider", r)
	}
	f.assertStateUnchanged(map[string]string{})
}

// Apply names the lock holder and does not read the state files.
func TestApplyRejectsLockedState(t *testing.T) {
	f := newFixture(t)
	initial := f.rotateTo(2)
	s, err := store.Open(f.config.State.Path)
	must.Succeed(f.t, err)
	before := f.readStateDir()
	r := f.mustRun(f.newRetireJob(2, reviewState(initial)), "state.lock state_locked")
	if c := r.Checks[0]; !strings.Contains(c.Message, fmt.Sprint(os.Getpid())) ||
		!strings.Contains(c.NextStep, "systemctl stop bao-kms-provider") {
		t.Errorf("got check %+v, want the lock holder's PID and advice to stop the provider", c)
	}
	f.assertStateUnchanged(before)
	must.Succeed(f.t, s.Close())
	f.mustRun(f.newRetireJob(2, reviewState(initial)), savedChecks...)
	// Apply releases the lock before it returns.
	s, err = store.Open(f.config.State.Path)
	must.Succeed(f.t, err)
	must.Succeed(f.t, s.Close())
}

func TestCanceledApplySavesNothing(t *testing.T) {
	f := newFixture(t)
	initial := f.rotateTo(2)
	before := f.readStateDir()
	ctx, cancel := context.WithCancel(t.Context())
	j := f.newRetireJob(2, reviewState(initial))
	j.inspectNode = func(ctx context.Context, o doctor.Options) *doctor.Node {
		cancel()
		return f.inspectNode(ctx, o)
	}
	r, err := j.run(ctx, f.opts)
	if r != nil || !errors.Is(err, errInterrupted) || !strings.Contains(err.Error(), "retire-versions") {
		t.Errorf("run() = %+v, %v; want errInterrupted with the command name", r, err)
	}
	f.assertStateUnchanged(before)
}

func TestApplyReturnsConfigError(t *testing.T) {
	o := doctor.Options{ConfigPath: filepath.Join(t.TempDir(), "none.yaml"), Getenv: os.Getenv}
	r, err := Apply(t.Context(), o, Request{BeforeVersion: 2}, ReviewedPlan{})
	if _, ok := errors.AsType[*config.Error](err); !ok || r != nil {
		t.Errorf("Apply() = %+v, %v; want a *config.Error", r, err)
	}
}

// A process that ignores the lock replaces the state files between loading and planning.
func TestApplyDetectsConcurrentWrite(t *testing.T) {
	f := newFixture(t)
	initial := f.rotateTo(2)
	j := f.newRetireJob(2, reviewState(initial))
	other := newFixture(t)
	other.rotateTo(3)
	f.md = other.md
	j.inspectNode = func(ctx context.Context, o doctor.Options) *doctor.Node {
		for name, content := range other.readStateDir() {
			must.Succeed(f.t, os.WriteFile(filepath.Join(filepath.Dir(f.config.State.Path), name), []byte(content), 0o600))
		}
		return f.inspectNode(ctx, o)
	}
	r, err := f.run(j)
	if r != nil || !errors.Is(err, errConcurrentWrite) {
		t.Errorf("run() = %+v, %v; want errConcurrentWrite", r, err)
	}
	f.assertStateUnchanged(other.readStateDir())
}
