package kmstest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/test/framework"
)

// CommandResult is the outcome of a provider subcommand. Report is decoded from Stdout.
type CommandResult struct {
	ExitCode       int
	Report         output.Report
	Stdout, Stderr string
}

// Check returns the report's check with the given ID, or the zero value if there is none.
func (r CommandResult) Check(id string) report.Check {
	for _, c := range r.Report.Checks {
		if c.ID == id {
			return c
		}
	}
	return report.Check{}
}

// RunCommand runs a provider subcommand with p's configuration and JSON output. A nonzero exit code
// is not an error. Canceling ctx kills the command.
func RunCommand(ctx context.Context, p *framework.Provider, args ...string) (CommandResult, error) {
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, p.Binary(), append(args, "--config", p.Files.Config, "--output", "json")...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		return CommandResult{}, err
	}
	result := CommandResult{ExitCode: cmd.ProcessState.ExitCode(), Stdout: stdout.String(), Stderr: stderr.String()}
	if stdout.Len() > 0 {
		if err := json.Unmarshal(stdout.Bytes(), &result.Report); err != nil {
			return result, fmt.Errorf("decode the report: %w\n%s", err, stdout.String())
		}
	}
	return result, nil
}

// MustRunCommand calls RunCommand and requires a report and the given exit code.
func MustRunCommand(t *testing.T, p *framework.Provider, code int, args ...string) CommandResult {
	t.Helper()
	result, err := RunCommand(t.Context(), p, args...)
	if err != nil {
		t.Fatal(err)
	}
	if result.ExitCode != code || result.Report.Kind == "" {
		t.Fatalf("%q exited with code %d, want %d and a report\n%+v\n%s", args, result.ExitCode, code, result.Report.Checks, result.Stderr)
	}
	return result
}

// PlanChange runs retire-versions or restore-versions without --apply and returns the plan. The
// plan must be allowed, nonempty and deterministic.
func PlanChange(t *testing.T, p *framework.Provider, args ...string) *output.Change {
	t.Helper()
	result := MustRunCommand(t, p, 0, args...)
	c := result.Report.Change
	if c == nil || c.Applied || c.StateHash == c.NextStateHash || c.StateHash != ReadRegistry(t, p).Hash {
		t.Fatalf("%q planned %+v, want an unapplied change to the current state", args, c)
	}
	if repeated := MustRunCommand(t, p, 0, args...); repeated.Stdout != result.Stdout {
		t.Errorf("%q is not deterministic; first output:\n%s\nsecond output:\n%s", args, result.Stdout, repeated.Stdout)
	}
	return c
}

// ApplyArgs appends the flags that apply plan while the caller keeps the provider stopped.
func ApplyArgs(plan *output.Change, args ...string) []string {
	return append(args, "--apply", "--expected-state-hash", plan.StateHash, "--restart=false")
}

// ApplyChange stops the provider, applies plan, verifies the resulting state and restarts the
// provider. args are the arguments that were passed to PlanChange.
func ApplyChange(t *testing.T, p *framework.Provider, plan *output.Change, args ...string) {
	t.Helper()
	if err := p.Stop(); err != nil {
		t.Fatal(err)
	}
	result := MustRunCommand(t, p, 0, ApplyArgs(plan, args...)...)
	want := *plan
	want.Applied = true
	if got := result.Report.Change; got == nil || fmt.Sprintf("%+v", *got) != fmt.Sprintf("%+v", want) {
		t.Fatalf("applied change = %+v, want %+v", got, want)
	}
	if r := ReadRegistry(t, p); r.Hash != plan.NextStateHash || r.Generation != plan.NextGeneration {
		t.Fatalf("state generation and hash = %d, %s; want %d, %s", r.Generation, r.Hash, plan.NextGeneration, plan.NextStateHash)
	}
	if err := p.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	WaitForReady(t, p)
}
