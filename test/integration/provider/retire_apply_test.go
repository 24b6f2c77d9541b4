package provider

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// retirementFixture is a stopped provider with version 1 retired and version 2 active, and a plan
// that removes version 1.
type retirementFixture struct {
	t        *testing.T
	provider *framework.Provider
	before   stateFiles
	plan     *output.Change
	args     []string
	bao      *framework.OpenBao
	oldSeed  *kmsapi.DecryptRequest // encrypted with version 1
}

func newRetirementFixture(t *testing.T) *retirementFixture {
	t.Helper()
	bao := kmstest.StartOpenBao(t)
	p := testenv.Provider(t, bao, framework.ProviderConfig{Fields: immediatePromotion})
	oldSeed := kmstest.EncryptSeed(t, p)
	if _, err := bao.Rotate(t.Context(), bao.Key()); err != nil {
		t.Fatal(err)
	}
	kmstest.WaitForActiveVersion(t, p, 2)
	if err := p.Stop(); err != nil {
		t.Fatal(err)
	}
	plan := kmstest.PlanChange(t, p, "retire-versions", "--before-version", "2")
	return &retirementFixture{t, p, readStateFiles(t, p), plan, kmstest.ApplyArgs(plan, "retire-versions", "--before-version", "2"),
		bao, oldSeed}
}

// TestConcurrentRetirements applies the same plan twice in parallel. Exactly one command saves the
// state; the other fails to acquire the lock or finds the plan already applied.
func TestConcurrentRetirements(t *testing.T) {
	t.Parallel()
	s := newRetirementFixture(t)
	outcomes := map[string]int{}
	for range 8 {
		s.before.restore(t, s.provider)
		var results [2]kmstest.CommandResult
		var errs [2]error
		var wg sync.WaitGroup
		for i := range results {
			wg.Go(func() { results[i], errs[i] = kmstest.RunCommand(t.Context(), s.provider, s.args...) })
		}
		wg.Wait()
		if err := errors.Join(errs[:]...); err != nil {
			t.Fatal(err)
		}
		saved := 0
		for _, result := range results {
			switch {
			case result.ExitCode == 0 && result.Check("state.saved").Result == report.Pass:
				saved++
				outcomes["saved"]++
			case result.ExitCode == 0 && result.Report.NextStateHash == s.plan.NextStateHash && result.Report.StateHash == s.plan.NextStateHash:
				outcomes["already applied"]++
			case result.ExitCode == 4 && result.Check("state.lock").Reason == "state_locked":
				outcomes["locked"]++
			default:
				t.Fatalf("unexpected result with exit code %d: %+v\n%s", result.ExitCode, result.Report.Checks, result.Stderr)
			}
		}
		if saved != 1 || kmstest.ReadRegistry(t, s.provider).Hash != s.plan.NextStateHash {
			t.Fatalf("%d commands saved and the state hash is %s, want 1 and the planned hash", saved, kmstest.ReadRegistry(t, s.provider).Hash)
		}
	}
	t.Logf("%v", outcomes)
}

// TestRetirementCrashRecovery kills retire-versions --apply at random times. The registry must be
// either the old or the planned one, the provider must start with it, and repeating the command
// with the same hash must succeed.
func TestRetirementCrashRecovery(t *testing.T) {
	t.Parallel()
	const kills = 24
	s := newRetirementFixture(t)
	start := time.Now()
	kmstest.MustRunCommand(t, s.provider, 0, s.args...)
	applyDuration := time.Since(start)
	after := readStateFiles(t, s.provider)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d; an apply takes %v", seed, applyDuration)
	random := rand.New(rand.NewPCG(seed, 0))
	outcomes := map[string]int{}
	for i := range kills {
		s.before.restore(t, s.provider)
		ctx, kill := context.WithCancel(t.Context()) // exec kills with SIGKILL
		exited := make(chan error, 1)
		go func() {
			_, err := kmstest.RunCommand(ctx, s.provider, s.args...)
			exited <- err
		}()
		// Alternate between a random time in the whole run and one close to the save.
		if i%2 == 0 {
			<-time.After(time.Duration(random.Int64N(int64(applyDuration))))
		} else {
			s.waitForSave(ctx, applyDuration*4)
			<-time.After(time.Duration(random.IntN(1500)) * time.Microsecond)
		}
		kill()
		<-exited
		switch files := readStateFiles(t, s.provider); files {
		case s.before:
			outcomes["old"]++
		case after:
			outcomes["new"]++
		case stateFiles{after.state, s.before.checkpoint}:
			outcomes["new state, old checkpoint"]++
		default:
			t.Fatalf("kill %d left unexpected state files:\n%+v", i, files)
		}
		previous := kmstest.ReadRegistry(t, s.provider).Hash
		if err := s.provider.Start(t.Context()); err != nil {
			t.Fatalf("serve after kill %d: %v", i, err)
		}
		kmstest.WaitForReady(t, s.provider)
		if err := s.provider.Stop(); err != nil {
			t.Fatal(err)
		}
		if files := readStateFiles(t, s.provider); files != s.before && files != after || kmstest.ReadRegistry(t, s.provider).Hash != previous {
			t.Fatalf("unexpected state files after kill %d and a restart: %+v", i, files)
		}
		if result := kmstest.MustRunCommand(t, s.provider, 0, s.args...); result.Report.NextStateHash != s.plan.NextStateHash ||
			readStateFiles(t, s.provider) != after {
			t.Fatalf("the retry after kill %d did not produce the planned state: %+v", i, result.Report.Change)
		}
	}
	t.Logf("outcomes: %v", outcomes)
}

// waitForSave spins until the temporary state file appears or the timeout expires.
func (s *retirementFixture) waitForSave(ctx context.Context, timeout time.Duration) {
	deadline := time.Now().Add(timeout)
	for ctx.Err() == nil && time.Now().Before(deadline) {
		if _, err := os.Lstat(s.provider.Files.State + ".tmp"); err == nil {
			return
		}
	}
}

// stateFiles holds the contents of the state file and checkpoint. An empty string means that the
// file does not exist.
type stateFiles struct{ state, checkpoint string }

func readStateFiles(t *testing.T, p *framework.Provider) (f stateFiles) {
	t.Helper()
	for name, content := range map[string]*string{p.Files.State: &f.state, p.Files.State + ".checkpoint": &f.checkpoint} {
		b, err := os.ReadFile(name)
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		*content = string(b)
	}
	return f
}

func (f stateFiles) restore(t *testing.T, p *framework.Provider) {
	t.Helper()
	for name, content := range map[string]string{p.Files.State: f.state, p.Files.State + ".checkpoint": f.checkpoint} {
		err := os.Remove(name)
		if content != "" {
			err = os.WriteFile(name, []byte(content), 0o600)
		}
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
	}
}
