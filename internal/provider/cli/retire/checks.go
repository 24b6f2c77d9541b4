package retire

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/store"
)

// IDs of the checks that Apply runs in addition to those of Plan.
const (
	// stateLock checks that no other process writes the state.
	stateLock = "state.lock"
	// registryState checks the state files under the lock. Plan uses the same ID.
	registryState = "registry.state"
	// planReviewed checks that the registry is either the input or the result of the reviewed plan.
	planReviewed = "plan.reviewed"
	// planOutcome checks that the resulting registry matches the reviewed plan.
	planOutcome = "plan.outcome"
	// stateSaved reports that the new generation was saved durably.
	stateSaved = "state.saved"
)

// Reason codes.
const (
	reasonLocked       = "state_locked"
	reasonRunning      = "provider_running"
	reasonSocketDenied = "socket_access_denied"
	reasonUnavailable  = registry.StateUnavailable
	reasonStale        = "plan_stale"
	reasonDiffers      = "plan_differs"
)

func newPass(id, message string) report.Check {
	return report.Check{ID: id, Impact: report.ImpactSafety, Result: report.Pass, Message: message}
}

func newFailure(id, reason, message, nextStep string) report.Check {
	return report.Check{ID: id, Impact: report.ImpactSafety, Result: report.Fail, Reason: reason, Message: message, NextStep: nextStep}
}

// Remedies shared by several checks.
const (
	startOnce = "start the provider once; if it has run on this node before, restore its state file and checkpoint first"
	planAgain = "run the same command without --apply and the hash, have the new plan reviewed, and apply it"
)

func stopAdvice(instance config.Instance) string {
	return "stop the provider on this node ('systemctl stop " + instance.Name() + "', or move the static pod " +
		"manifest away) and run the same command again, or run it as root, which restarts the provider"
}

// diagnoseTransitionError converts an error from a registry transition into a failed check. Failed
// preconditions and invalid metadata are a *problem.Error; any other error is a bug.
func diagnoseTransitionError(id string, err error) report.Check {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return newFailure(id, p.Code, p.Message(), p.NextStep)
	}
	return newFailure(id, "unknown", "the change would violate a registry invariant", "make no changes and report this as a bug")
}

// diagnoseLockError returns a failed check for a state lock that could not be acquired.
func (j job) diagnoseLockError(err error) report.Check {
	if !problem.HasCode(err, store.Locked) {
		return diagnoseStoreError(stateLock, err)
	}
	return newFailure(stateLock, reasonLocked, problem.FromError(err).Summary+"; nothing was changed",
		stopAdvice(j.instance)+"; if the process is another "+j.commandName()+", wait for it to exit")
}

// statusTimeout is the timeout of a Status call, which a provider serves from memory.
const statusTimeout = 3 * time.Second

// checkProviderStopped verifies that no process listens on the provider's socket. Holding the lock
// is not sufficient, because a running provider loses it if the lock file is deleted. Only a
// missing socket or a refused connection proves that the provider is stopped.
func (j job) checkProviderStopped(ctx context.Context, socketPath string) report.Check {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	client, err := kms.NewClient(socketPath)
	if err == nil {
		defer client.Close()
		_, err = client.Status(ctx)
		unreachable, ok := errors.AsType[*kms.UnreachableError](err)
		switch {
		case !ok: // Any response, or a timeout, means that a process is listening.
			return newFailure(stateLock, reasonRunning,
				"a process is listening on server.socketPath without holding the state lock, possibly a "+
					"provider whose lock file was deleted; nothing was changed",
				stopAdvice(j.instance)+"; use 'ss -xlp' to identify the process; never delete the lock file")
		case errors.Is(unreachable, unix.ENOENT), errors.Is(unreachable, unix.ENOTDIR), errors.Is(unreachable, unix.ECONNREFUSED):
			return newPass(stateLock, "no other process writes the state")
		}
	}
	return newFailure(stateLock, reasonSocketDenied,
		"cannot connect to server.socketPath to check whether a provider is running; nothing was changed",
		"run the command as the provider's user; if you already are, stop the process that listens "+
			"on the socket (ss -xlp), or remove the socket if no process does")
}

// diagnoseStoreError converts an error from package store into a failed check.
func diagnoseStoreError(id string, err error) report.Check {
	p := problem.FromError(err)
	return newFailure(id, reasonUnavailable, p.Message(), p.NextStep)
}

// checkReviewed compares the registry with the reviewed hashes. applied is true if the registry is
// already the result of the reviewed plan.
func (j job) checkReviewed(current *registry.Registry) (check report.Check, applied bool) {
	hash, next := j.reviewed.StateHash, j.reviewed.NextStateHash
	switch {
	case j.reviewed.File != nil && j.reviewed.entry == nil:
		return diagnoseStaleFile(j.reviewed.File, current), false
	case current.Hash() == hash:
		return newPass(planReviewed, fmt.Sprintf("the registry (generation %d) matches the reviewed plan", current.Generation())), false
	case current.PreviousHash() == hash && (current.Hash() == next || next == "" && j.isSatisfiedBy(current)):
		if !j.isSatisfiedBy(current) {
			return j.newPlanMismatch("the reviewed plan is already applied, but it does not match the arguments of this command"), false
		}
		return newPass(planReviewed,
			fmt.Sprintf("this plan is already applied: the registry (generation %d) matches the reviewed result",
				current.Generation())), true
	}
	message := fmt.Sprintf("the registry does not match the reviewed plan: it is now at generation %d with state hash %s",
		current.Generation(), current.Hash())
	return newFailure(planReviewed, reasonStale, message, planAgain), false
}

// checkOutcome compares the change with the reviewed result. It also verifies the fields of a plan
// file that a reviewer reads instead of the hashes.
func (j job) checkOutcome(c *output.Change) report.Check {
	switch entry := j.reviewed.entry; {
	case c.NextStateHash != j.reviewed.NextStateHash:
		return j.newPlanMismatch(fmt.Sprintf("the result does not match the reviewed plan: it would be generation %d with state hash %s",
			c.NextGeneration, c.NextStateHash))
	case entry != nil && (entry.ActiveKeyIDHash != c.ActiveKeyIDHash || !slices.Equal(entry.RemovedVersions, convertVersions(c.RemovedVersions))):
		return j.newPlanMismatch("the plan misstates the active key or the removed versions of " + entry.Name)
	}
	return newPass(planOutcome, "the result matches the reviewed plan")
}

func (j job) newPlanMismatch(message string) report.Check {
	return newFailure(planOutcome, reasonDiffers, message+" ("+j.commandArgs()+"); nothing was changed", regenerateAdvice)
}
