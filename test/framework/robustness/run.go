package robustness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/node/nodetest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// stepTimeout detects a step that hangs. Some commands wait five minutes for a healthy provider.
const stepTimeout = 6 * time.Minute

// Outcome is the result of Run.
type Outcome struct {
	Coverage Coverage
	// Violation is nil if every property held.
	Violation *Violation
	// Dir has history.yaml, transcript.log and the logs of each machine. It is removed if the run passes.
	Dir string
}

// run is the state of one history.
type run struct {
	*cluster
	coverage Coverage
	// last is the most recent result of the oracle.
	last observation
	// sinceRecovery lists the events since the cluster was last known to be healthy.
	sinceRecovery []string
}

// Run performs a history on a new cluster, and then a recovery. It stops at the first violation, which does
// not fail t. A machine that does not work, or a history in which nothing happens, does.
func Run(t *testing.T, h History) (outcome Outcome) {
	t.Helper()
	nodetest.RequireRoot(t)
	outcome.Dir = filepath.Join(testenv.Binaries(t).Root, "bin", "robustness", strings.ReplaceAll(t.Name(), "/", "-"))
	must.Succeed(t, errors.Join(os.RemoveAll(outcome.Dir), os.MkdirAll(outcome.Dir, 0o755)))
	must.Succeed(t, os.WriteFile(filepath.Join(outcome.Dir, "history.yaml"), h.Marshal(), 0o644))
	transcript, err := os.Create(filepath.Join(outcome.Dir, "transcript.log"))
	must.Succeed(t, err)
	// After a panic, the test has not failed yet, and there is no violation.
	hasPassed := func() bool { return outcome.Coverage.Histories > 0 && outcome.Violation == nil && !t.Failed() }
	t.Cleanup(func() {
		must.Succeed(t, transcript.Close())
		if hasPassed() {
			must.Succeed(t, os.RemoveAll(outcome.Dir))
		}
	})
	t.Logf("the history and its transcript are in %s", outcome.Dir)

	r := &run{cluster: startCluster(t, newTranscript(transcript), h.AutomaticRewrite), coverage: Coverage{Histories: 1}}
	defer func() {
		if hasPassed() {
			return
		}
		for _, m := range r.machines {
			must.Succeed(t, m.saveLogs(filepath.Join(outcome.Dir, m.name)))
		}
	}()
	outcome.Violation = r.performAll(h.Steps)
	r.writer.whilePaused(func() { r.coverage.Writes = r.writer.successes })
	outcome.Coverage = r.coverage
	if steps := r.coverage.Accepted + r.coverage.Refused; outcome.Violation == nil && r.coverage.Writes < len(resources)*initialObjects+steps {
		t.Errorf("only %d writes were acknowledged in %d steps", r.coverage.Writes, steps)
	}
	for _, event := range h.ExpectedEvents {
		if outcome.Violation == nil && r.coverage.Events[event] == 0 {
			t.Errorf("the history did not include %q:\n%s", event, &r.coverage)
		}
	}
	return outcome
}

func (r *run) performAll(steps []Step) *Violation {
	r.last = r.observe()
	if r.last.findFailure(resources) == nil || len(r.last.nodes["cp-1"].unreadable) > 0 {
		r.t.Fatalf("the oracle must find the new cluster readable but unencrypted; it found: %s", r.last.summarize())
	}
	if len(steps) == 0 || pick(steps, 0) != (Step{Action: recoverAction}) {
		steps = append(slices.Clone(steps), Step{Action: recoverAction})
	}
	for i, s := range steps {
		start := time.Now()
		r.transcript.Printf("=== step %d: %s", i+1, s)
		summary, violation := r.perform(s)
		r.t.Logf("%2d %s: %s, %.0f s", i+1, s, summary, time.Since(start).Seconds())
		if violation != nil {
			violation.Steps = i + 1
			r.transcript.Print(violation)
			return violation
		}
	}
	return nil
}

// perform takes one step and checks the properties. The summary is for the test's log.
func (r *run) perform(s Step) (summary string, violation *Violation) {
	if s.Slip == Skipped {
		r.count(string(Skipped))
		return "skipped", nil
	}
	if s.Action == recoverAction {
		increment(&r.coverage.Events, recoverAction, 1)
		return "finished", r.recover()
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), stepTimeout)
	defer cancel()
	action, finishFault := actions[s.Action], r.startFault(s)
	hasSlipped, err := r.performWithSlip(ctx, action, s)
	hadFault := finishFault()
	if ctx.Err() != nil {
		r.t.Fatalf("the step %s has not finished after %s", s, stepTimeout)
	}
	if errors.Is(err, errImpossible) {
		return "impossible", nil
	}
	if hadFault {
		r.count(string(s.Fault))
	}
	if hasSlipped {
		r.count(string(s.Slip))
	}
	summary, event := "done", s.Action
	if err == nil {
		r.coverage.Accepted++
	} else {
		r.coverage.Refused++
		summary, event = "refused", event+" (refused)"
	}
	r.count(event)
	violation = r.check(ctx, action.isCommand)
	return fmt.Sprintf("%s, the oracle passes: %t", summary, r.last.findFailure([]string{secrets}) == nil), violation
}

// performWithSlip reports whether the step's slip has happened. A command can finish before its interruption.
func (r *run) performWithSlip(ctx context.Context, a action, s Step) (hasSlipped bool, err error) {
	switch s.Slip {
	case Repeated:
		err = a.perform(r.cluster, ctx, s)
		return !errors.Is(a.perform(r.cluster, ctx, s), errImpossible), err
	case Interrupted:
		ctx, cancel := context.WithTimeout(ctx, time.Duration(s.AfterMillis)*time.Millisecond)
		defer cancel()
		err = a.perform(r.cluster, ctx, s)
		return ctx.Err() != nil, err
	}
	return s.Slip != "", a.perform(r.cluster, ctx, s)
}

func (r *run) count(event string) {
	increment(&r.coverage.Events, event, 1)
	for _, earlier := range r.sinceRecovery {
		increment(&r.coverage.Pairs, [2]string{earlier, event}, 1)
	}
	r.sinceRecovery = append(r.sinceRecovery, event)
}

// check asks the oracle after a step, and compares it with the previous result and the product's verdicts.
func (r *run) check(ctx context.Context, isProductResponsible bool) *Violation {
	before := r.last
	r.last = r.observe()
	if err := r.last.findReplacedKey(); err != nil {
		return violate(StepsAreSafe, err)
	}
	if err := findDamage(before, r.last, findWrites(before, r.last)); err != nil && isProductResponsible {
		return violate(StepsAreSafe, err)
	}
	return violate(VerdictsAreTrue, r.checkVerdicts(ctx, r.last))
}
