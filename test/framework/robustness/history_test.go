package robustness

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
)

func writeHistory(t *testing.T, content []byte) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "history.yaml")
	must.Succeed(t, os.WriteFile(path, content, 0o644))
	return path
}

func TestSeedDeterminesHistoryThatCanBeReplayed(t *testing.T) {
	for seed := range uint64(200) {
		replayed, err := ReadHistory(writeHistory(t, Generate(seed).Marshal()))
		if want := Generate(seed); err != nil || !reflect.DeepEqual(replayed, want) {
			t.Fatalf("seed %d: ReadHistory() = %v, %v, want %v", seed, replayed, err, want)
		}
	}
}

func TestSeedsCoverEveryActionSlipAndFault(t *testing.T) {
	var generated Coverage
	for seed := range uint64(100) {
		for _, s := range Generate(seed).Steps {
			for _, event := range []string{s.Action, string(s.Slip), string(s.Fault)} {
				increment(&generated.Events, event, 1)
			}
		}
	}
	if missing := generated.ListMissing(); len(missing) > 0 {
		t.Errorf("no history contains %q", missing)
	}
}

func TestEachCycleOfSeedsHasEveryAccident(t *testing.T) {
	for cycle := range uint64(50) {
		var steps []Step
		for seed := range SeedsPerCycle {
			steps = append(steps, Generate(cycle*SeedsPerCycle+seed).Steps...)
		}
		for _, accident := range accidents {
			if name := pick(accident, 0).Action; !slices.ContainsFunc(steps, func(s Step) bool { return s.Action == name && s.Slip != Skipped }) {
				t.Errorf("cycle %d lacks %s", cycle, name)
			}
		}
	}
}

// The nightly tests take too long to be the first to notice a renamed action.
func TestSavedHistoriesAreValid(t *testing.T) {
	files, err := filepath.Glob("../../*/robustness/testdata/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("found the histories %q, %v", files, err)
	}
	for _, file := range files {
		if _, err := ReadHistory(file); err != nil {
			t.Error(err)
		}
	}
}

func TestReadHistoryRejectsInvalidStep(t *testing.T) {
	for step, want := range map[string]string{
		"{action: upgrade}":                   `"upgrade"`,
		"{action: install, nod: 1}":           `"nod"`,
		"{action: install, node: -1}":         "negative",
		"{action: install, fault: flood}":     `"flood"`,
		"{action: rotate, slip: interrupted}": `"interrupted"`,
	} {
		if _, err := ReadHistory(writeHistory(t, []byte("steps: ["+step+"]"))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: ReadHistory() = %v, want an error with %s", step, err, want)
		}
	}
}

func TestShortenKeepsOnlyTheCause(t *testing.T) {
	cause := []Step{{Action: "re-create-key"}, {Action: "install", Slip: Outdated}}
	steps := Generate(1).Steps
	steps = slices.DeleteFunc(steps, func(s Step) bool { return s.Action == cause[0].Action || s.Slip == Outdated })
	steps = slices.Insert(steps, len(steps)-2, cause[1])
	steps = slices.Insert(steps, 3, Step{Action: cause[0].Action, Slip: Repeated})
	shortest, err := Shorten(History{Steps: steps}, func(h History) (bool, error) {
		first := slices.IndexFunc(h.Steps, func(s Step) bool { return s.Action == cause[0].Action })
		return first >= 0 && slices.Contains(h.Steps[first:], cause[1]), nil
	})
	if err != nil || !slices.Equal(shortest.Steps, cause) {
		t.Errorf("Shorten() = %v, %v, want %v", shortest.Steps, err, cause)
	}
}

func TestShortenReturnsItsProgressAfterAnError(t *testing.T) {
	errTimeout := errors.New("out of time")
	shortest, err := Shorten(History{Steps: sequence("rotate", "rewrite")}, func(History) (bool, error) { return true, errTimeout })
	if !errors.Is(err, errTimeout) || !slices.Equal(shortest.Steps, sequence("rotate")) {
		t.Errorf("Shorten() = %v, %v, want the first step and the error", shortest.Steps, err)
	}
}
