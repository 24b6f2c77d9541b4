// Package robustness_test runs new random histories, and those that once found a defect. See
// docs/design/robustness.md.
package robustness_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/robustness"
	"github.com/baokms/baokms/test/framework/testenv"
)

var (
	duration  = flag.Duration("duration", 30*time.Minute, "start further histories or attempts to shorten one until this time has passed")
	firstSeed = flag.String("seed", "random", `seed of the first history, or "random"; later histories increment it`)
	histories = flag.String("history", "testdata/*.yaml", "pattern of the history files to replay")
	shorten   = flag.Bool("shorten", false, "shorten each replayed history that fails")
)

// A history mostly waits, so the default for -parallel starts a whole cycle of seeds at once.
func TestMain(m *testing.M) { testenv.Main(m, int(robustness.SeedsPerCycle)) }

func TestSavedHistoriesAsRoot(t *testing.T) {
	files, err := filepath.Glob(*histories)
	if err != nil || len(files) == 0 {
		t.Fatalf("no history matches %s", *histories)
	}
	runConcurrently(func(i int) bool {
		if i >= len(files) {
			return false
		}
		replay(t, files[i])
		return true
	})
}

func replay(t *testing.T, file string) {
	t.Helper()
	history, err := robustness.ReadHistory(file)
	if err != nil {
		t.Error(err)
		return
	}
	name := strings.TrimSuffix(filepath.Base(file), ".yaml")
	outcome := run(t, name, history)
	if outcome.Violation == nil {
		return
	}
	t.Errorf("%s: %v", file, outcome.Violation)
	if *shorten {
		shortenHistory(t, name, history, outcome)
	}
}

func TestRandomHistoriesAsRoot(t *testing.T) {
	seed := uint64(rand.Uint32()) * robustness.SeedsPerCycle
	if *firstSeed != "random" {
		var err error
		if seed, err = strconv.ParseUint(*firstSeed, 10, 64); err != nil {
			t.Fatalf(`-seed must be a number or "random": %v`, err)
		}
	}
	var mu sync.Mutex // guards total
	var total robustness.Coverage
	start := time.Now()
	runConcurrently(func(i int) bool {
		if t.Failed() || i > 0 && time.Since(start) >= *duration {
			return false
		}
		seed := seed + uint64(i)
		outcome := run(t, fmt.Sprint("seed-", seed), robustness.Generate(seed))
		if outcome.Violation != nil {
			t.Errorf("%v\nto replay and shorten the history, run: make robustness SHORTEN=true HISTORY=%s/history.yaml", outcome.Violation, outcome.Dir)
		}
		mu.Lock()
		defer mu.Unlock()
		total.Add(outcome.Coverage)
		return outcome.Coverage.Histories > 0 // Otherwise, a prerequisite is missing or a machine has failed.
	})
	t.Log(&total)
	if err := total.CheckActivity(); err != nil && !t.Failed() {
		t.Error(err)
	}
}

// runConcurrently calls work with 0, 1 and so on, from as many goroutines as -parallel allows. Each of them
// ends when its call returns false. T.Parallel would need to know all subtests in advance.
func runConcurrently(work func(i int) bool) {
	var calls atomic.Int64
	var workers sync.WaitGroup
	for range must.Value(strconv.Atoi(flag.Lookup("test.parallel").Value.String())) {
		workers.Go(func() {
			for hasMore := true; hasMore; {
				hasMore = work(int(calls.Add(1)) - 1)
			}
		})
	}
	workers.Wait()
}

// run uses a subtest, which removes the cluster when it ends.
func run(t *testing.T, name string, history robustness.History) (outcome robustness.Outcome) {
	t.Helper()
	t.Run(name, func(t *testing.T) { outcome = robustness.Run(t, history) })
	return outcome
}

// shortenHistory saves the shortest history that violates the same property as shortened.yaml.
func shortenHistory(t *testing.T, name string, history robustness.History, first robustness.Outcome) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), *duration)
	defer cancel()
	history.Steps = history.Steps[:min(first.Violation.Steps, len(history.Steps))]
	attempts := 0
	shortest, err := robustness.Shorten(history, func(candidate robustness.History) (bool, error) {
		attempts++
		violation := run(t, fmt.Sprint(name, "-attempt-", attempts), candidate).Violation
		return violation != nil && violation.Property == first.Violation.Property, ctx.Err()
	})
	if err != nil {
		t.Logf("the history may become shorter with more than %s", *duration)
	}
	file := filepath.Join(first.Dir, "shortened.yaml")
	if err := os.WriteFile(file, shortest.Marshal(), 0o644); err != nil {
		t.Error(err)
	}
	t.Logf("%s:\n%s", file, shortest.Marshal())
}
