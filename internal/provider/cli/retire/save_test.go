package retire

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/testutil/must"
)

// After a save fails at any point, the command suggested in the error succeeds, and a starting
// provider loads the registry that is in the state file.
func TestApplyRecoversFromFailedSave(t *testing.T) {
	failure := &problem.Error{Code: store.SaveFailed, Summary: "not saved: sync the directory", Err: syscall.EIO}
	cases := []struct {
		name string
		save func(f *fixture, s stateStore, next *registry.Registry) error
		// saved is true if the state file contains the planned registry.
		saved   bool
		wantErr error
	}{
		{"before any write", func(*fixture, stateStore, *registry.Registry) error { return failure }, false, errSaveUnconfirmed},
		{"after writing the state file", func(f *fixture, _ stateStore, next *registry.Registry) error {
			must.Succeed(f.t, os.WriteFile(f.config.State.Path, next.Encode(), 0o600))
			return failure
		}, true, errSaveUnconfirmed},
		{"after writing both files", func(f *fixture, s stateStore, next *registry.Registry) error {
			must.Succeed(f.t, s.Save(next))
			return failure
		}, true, errSaveUnconfirmed},
		{"partial temporary file", func(f *fixture, _ stateStore, next *registry.Registry) error {
			must.Succeed(f.t, os.WriteFile(f.config.State.Path+".tmp", next.Encode()[:100], 0o600))
			return failure
		}, false, errSaveUnconfirmed},
		{"conflict", func(*fixture, stateStore, *registry.Registry) error {
			return problem.New(store.Conflict, "unexpected state file content", "restore it")
		}, false, errNotSaved},
	}
	for _, c := range cases {
		for _, nextAction := range []string{"retry", "start"} {
			t.Run(c.name+" then "+nextAction, func(t *testing.T) {
				f := newFixture(t)
				initial := f.rotateTo(3)
				want, _, err := initial.Retire(f.md, rules, 3)
				must.Succeed(f.t, err)
				reviewed := reviewState(initial)
				if nextAction == "retry" {
					reviewed = reviewTransition(initial, want)
				}
				f.open = func(path string) (stateStore, error) {
					s, err := openStore(path)
					return &failingSaveStore{s, func(next *registry.Registry) error { return c.save(f, s, next) }}, err
				}
				r, err := f.run(f.newRetireJob(3, reviewed))
				if r != nil || !errors.Is(err, c.wantErr) {
					t.Fatalf("run() = %+v, %v; want %v", r, err, c.wantErr)
				}
				if errors.Is(err, errSaveUnconfirmed) {
					goldentest.Check(t, "testdata/unconfirmed-save.txt", err.Error()+"\n")
				}
				f.open = openStore
				if nextAction == "start" {
					s, err := store.Open(f.config.State.Path)
					must.Succeed(f.t, err)
					loaded, err := s.Load(f.config.Fingerprint())
					must.Succeed(f.t, err)
					must.Succeed(f.t, s.Close())
					if got := loaded.Hash() == want.Hash(); got != c.saved || !c.saved && loaded.Hash() != initial.Hash() {
						t.Fatalf("loaded unexpected generation %d", loaded.Generation())
					}
				}
				checks := alreadyAppliedChecks
				if !c.saved {
					checks = savedWithNextHashChecks
				}
				r = f.mustRun(f.newRetireJob(3, reviewTransition(initial, want)), checks...)
				if !r.Change.Applied || r.Change.NextStateHash != want.Hash() || f.savedRegistry().Hash() != want.Hash() {
					t.Errorf("state hash after the retry = %s, want %s", r.Change.NextStateHash, want.Hash())
				}
			})
		}
	}
}

func TestApplyFailsIfEarlierSaveCannotBeCompleted(t *testing.T) {
	f := newFixture(t)
	initial := f.rotateTo(2)
	f.open = func(path string) (stateStore, error) {
		s, err := openStore(path)
		return &failingLoadStore{s}, err
	}
	r, err := f.run(f.newRetireJob(2, reviewState(initial)))
	if r != nil || !errors.Is(err, errEarlierSave) || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("run() = %+v, %v; want errEarlierSave and ENOSPC", r, err)
	}
}

// failingSaveStore overrides Save.
type failingSaveStore struct {
	stateStore
	save func(*registry.Registry) error
}

func (f *failingSaveStore) Save(next *registry.Registry) error { return f.save(next) }

type failingLoadStore struct{ stateStore }

func (*failingLoadStore) Load(string) (*registry.Registry, error) {
	return nil, &problem.Error{Code: store.SaveFailed, Summary: "not saved: write the temporary file", Err: syscall.ENOSPC}
}
