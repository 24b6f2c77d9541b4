package retire

import (
	"context"
	"errors"
	"fmt"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/store"
)

// Reasons why Apply can end without a report. The returned errors wrap them.
var (
	errInterrupted     = errors.New("interrupted before the plan was saved")
	errConcurrentWrite = errors.New("the state file changed while this command held the lock")
	errEarlierSave     = errors.New("could not complete an earlier save, possibly of this plan")
	errNotSaved        = errors.New("nothing was saved")
	errSaveUnconfirmed = errors.New("could not confirm the save")
)

// ReviewedPlan identifies the plan that an administrator approved. Each hash is "sha256:" followed
// by 64 lowercase hex digits.
type ReviewedPlan struct {
	// StateHash is the hash of the registry that the plan was based on.
	StateHash string
	// NextStateHash is the hash of the resulting registry. If it is empty, the result is not
	// verified.
	NextStateHash string
	// File is a validated plan file. If it is set, its entry for this node supplies both hashes.
	File  *retirement.Retirement
	entry *retirement.Node
	// CallerRestarts is true if the caller restarts the provider. The report then omits that step.
	CallerRestarts bool
}

// Apply changes this node's registry if both the current and the resulting state hash match the
// reviewed plan. A rejected change is reported as a failed check.
//
// Apply returns an error if the configuration is invalid, ctx is canceled, the state file changes
// concurrently or a save fails. After a failed save, the error describes the possible content of
// the state files.
func Apply(ctx context.Context, o doctor.Options, req Request, reviewed ReviewedPlan) (*output.Report, error) {
	return job{Request: req, reviewed: reviewed, open: openStore, inspectNode: doctor.InspectNode}.run(ctx, o)
}

// DryRun runs the checks of Apply that do not need the state lock, so it works while the provider
// is running. It changes nothing. The checks include a new login and a metadata read even if the
// plan is already applied, because a restarted provider needs both.
func DryRun(ctx context.Context, o doctor.Options, req Request, reviewed ReviewedPlan) *output.Report {
	j, node := job{Request: req, reviewed: reviewed}, doctor.InspectNode(ctx, o)
	p := req.buildPlan(node)
	r := p.report
	if node.Rules.InMemory && reviewed.File != nil {
		r.Checks = append(node.Checks, j.checkInMemory(node))
	} else if node.Registry != nil {
		j.reviewed = reviewed.selectHashes(node.Registry)
		check, applied := j.checkReviewed(node.Registry)
		if applied {
			r.Checks = node.Checks // The transition does not have to be allowed a second time.
		}
		r.Checks = append(r.Checks, check)
		if !applied && check.Result == report.Pass && p.next != nil && j.reviewed.NextStateHash != "" {
			r.Checks = append(r.Checks, j.checkOutcome(p.report.Change))
		}
	}
	return req.finalizePlan(r)
}

// stateStore provides access to the state files under the writer lock. *store.Store implements it.
type stateStore interface {
	Load(fingerprint string) (*registry.Registry, error)
	Save(next *registry.Registry) error
	Close() error
}

func openStore(path string) (stateStore, error) {
	s, err := store.Open(path)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// job is one invocation of Apply, with dependencies that tests can replace.
type job struct {
	Request
	reviewed    ReviewedPlan
	open        func(path string) (stateStore, error)
	inspectNode func(context.Context, doctor.Options) *doctor.Node
	// instance is set by run.
	instance config.Instance
}

func (j job) run(ctx context.Context, o doctor.Options) (*output.Report, error) {
	c, err := config.Load(o.ConfigPath, config.Getenv(o.Getenv))
	if err != nil {
		return nil, err
	}
	j.instance = c.Instance()
	r := &output.Report{Provider: &report.Provider{
		Name:        c.Transit.KeyIDScope.ProviderName,
		Version:     o.Build.Version,
		Fingerprint: c.Fingerprint(),
	}}
	if err := j.apply(ctx, o, c, r); err != nil {
		return nil, err
	}
	if j.isRetirement() {
		return r.Finalize(output.KindRetirement), nil
	}
	return r.Finalize(output.KindRestoration), nil
}

// apply adds each check to the report and stops at the first one that does not pass.
func (j job) apply(ctx context.Context, o doctor.Options, c *config.Config, r *output.Report) error {
	addCheck := func(c report.Check) (passed bool) {
		r.Checks = append(r.Checks, c)
		return c.Result == report.Pass
	}
	if c.State.InMemory() {
		addCheck(j.rejectInMemory())
		return nil
	}
	state, err := j.open(c.State.Path)
	if err != nil {
		addCheck(j.diagnoseLockError(err))
		return nil
	}
	defer state.Close()
	exclusive := j.checkProviderStopped(ctx, c.Server.SocketPath)
	if ctx.Err() != nil {
		return j.newInterruptedError()
	}
	if !addCheck(exclusive) {
		return nil
	}
	current, err := state.Load(c.Fingerprint())
	if problem.HasCode(err, store.SaveFailed) {
		return fmt.Errorf("%s: %w: %w; then run the same command again", j.commandName(), errEarlierSave, err)
	}
	switch {
	case err != nil:
		addCheck(diagnoseStoreError(registryState, err))
		return nil
	case current == nil:
		addCheck(newFailure(registryState, reasonUnavailable,
			"this node has no key registry yet, so there is nothing to change", startOnce))
		return nil
	}
	j.reviewed = j.reviewed.selectHashes(current)
	reviewed, applied := j.checkReviewed(current)
	if !addCheck(reviewed) {
		return nil
	}
	if applied {
		j.recordChange(r, j.describeChange(current, current, nil), true)
		return nil
	}

	p := j.buildPlan(j.inspectNode(ctx, o))
	if ctx.Err() != nil {
		return j.newInterruptedError()
	}
	r.Checks = append(r.Checks, p.report.Checks...)
	switch {
	case p.next == nil:
		return nil
	case p.current.Hash() != current.Hash():
		return fmt.Errorf("%s: %w, so nothing was saved; identify the other writer, then plan again", j.commandName(), errConcurrentWrite)
	case j.reviewed.NextStateHash != "" && !addCheck(j.checkOutcome(p.report.Change)):
		return nil
	case p.next == p.current:
		j.recordChange(r, p.report.Change, false)
		return nil
	}
	if err := state.Save(p.next); err != nil {
		return j.wrapSaveError(err, p.next)
	}
	addCheck(newPass(stateSaved, fmt.Sprintf("saved generation %d with state hash %s", p.next.Generation(), p.next.Hash())))
	j.recordChange(r, p.report.Change, true)
	return nil
}

// recordChange adds the change and the next steps to the report.
func (j job) recordChange(r *output.Report, c *output.Change, applied bool) {
	c.Applied = applied
	r.Change, r.Next = c, j.appliedSteps(c)
	if !j.reviewed.CallerRestarts {
		r.Next = append([]output.Step{newStartStep(j.instance)}, r.Next...)
	}
}

// newInterruptedError returns the error for a run that was canceled before saving.
func (j job) newInterruptedError() error {
	return fmt.Errorf("%s: %w; run the same command again", j.commandName(), errInterrupted)
}

// wrapSaveError adds recovery instructions to an error from Save.
//
// After an unconfirmed save, each file holds either the previous or the planned generation. The
// next load accepts both and makes the state file's generation durable. Starting the provider does
// nothing more, whereas rerunning the command either applies the plan or detects
// that it is already applied.
func (j job) wrapSaveError(err error, next *registry.Registry) error {
	if !problem.HasCode(err, store.SaveFailed) {
		return fmt.Errorf("%s: %w: %w", j.commandName(), errNotSaved, err)
	}
	return fmt.Errorf("%s: %w of generation %d: %w; the state files are intact and contain either the previous or the planned "+
		"registry: run the same command again until it exits with 0; if you start the provider instead, "+
		"plan again to see which registry is in effect", j.commandName(), errSaveUnconfirmed, next.Generation(), err)
}
