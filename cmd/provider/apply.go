package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/cli/retire"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/registry"
)

// Flags that are valid only with --apply.
const (
	stateHashFlag = "expected-state-hash"
	planFlag      = "plan"
	restartFlag   = "restart"
	dryRunFlag    = "dry-run"
)

// changeOptions holds the inputs of retire-versions and restore-versions.
type changeOptions struct {
	retire.Command
	configPath, format *string
	planPath           string
	planContent        []byte
}

func addChangeFlags(cmd *cobra.Command) *changeOptions {
	o := &changeOptions{configPath: addConfigFlag(cmd), format: cli.AddOutputFlag(cmd)}
	cmd.Flags().BoolVar(&o.Apply, "apply", false, "apply the reviewed plan")
	cmd.Flags().BoolVar(&o.DryRun, dryRunFlag, false, "only check the reviewed plan, while the provider is running; requires --apply")
	cmd.Flags().BoolVar(&o.Restart, restartFlag, false,
		"stop the provider, apply, restart it and wait until it is ready; requires --apply (default true for root)")
	cmd.Flags().StringVar(&o.Reviewed.StateHash, stateHashFlag, "", "`stateHash` of the reviewed plan; requires --apply")
	return o
}

// validate rejects incomplete flag combinations and a malformed hash.
func (o *changeOptions) validate(cmd *cobra.Command) error {
	for _, name := range []string{planFlag, stateHashFlag, restartFlag, dryRunFlag} {
		if cmd.Flags().Changed(name) && !o.Apply {
			return cli.UsageError("--" + name + " requires --apply; no changes were made")
		}
	}
	switch {
	case !o.Apply || o.planPath != "":
		return nil
	case o.Reviewed.StateHash == "":
		return cli.UsageError("--apply requires --expected-state-hash; run without --apply, review the plan and pass its stateHash")
	case !registry.IsHash(o.Reviewed.StateHash):
		return cli.UsageError(`--expected-state-hash must be "sha256:" followed by 64 lowercase hex digits; copy it from the plan`)
	}
	return nil
}

// runChange plans, checks or applies a retirement or restoration.
func (a *app) runChange(cmd *cobra.Command, o *changeOptions) error {
	c, err := a.loadConfig(*o.configPath)
	if err != nil {
		return err
	}
	if o.planPath != "" {
		if err := o.loadPlan(cmd.InOrStdin(), c); err != nil {
			return err
		}
	}
	if o.Reviewed.CallerRestarts = cmd.Flags().Changed(restartFlag); !o.Reviewed.CallerRestarts {
		o.Restart = o.Apply && os.Geteuid() == 0
	}
	if o.NeedsStateOwner(c) {
		return a.runAsStateOwner(cmd, o, c)
	}
	return a.runReport(cmd.Context(), *o.configPath, *o.format, func(ctx context.Context, node doctor.Options) (*output.Report, error) {
		return o.Run(ctx, node, c)
	})
}

// loadPlan reads and validates the file of --plan, which determines the request.
func (o *changeOptions) loadPlan(stdin io.Reader, c *config.Config) (err error) {
	if o.planPath == "-" {
		o.planContent, err = io.ReadAll(stdin)
	} else {
		o.planContent, err = os.ReadFile(o.planPath)
	}
	if err != nil {
		return cli.Exit(cli.ExitUsage, fmt.Errorf("--plan: %w", err))
	}
	if err := o.SetPlanFile(o.planContent, c); err != nil {
		return cli.ExitWithResult(report.Fail, fmt.Errorf("--plan: %w", err))
	}
	return nil
}

// runAsStateOwner repeats the command as the provider's user. Except for a dry run, it stops the
// provider for the duration of that command.
func (a *app) runAsStateOwner(cmd *cobra.Command, o *changeOptions, c *config.Config) error {
	self, err := os.Executable()
	if err != nil {
		return cli.Exit(cli.ExitRuntime, fmt.Errorf("locating the current executable: %w", err))
	}
	args := []string{cmd.Name()}
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		value := flag.Value.String()
		if flag.Name == planFlag {
			// The provider's user might not be able to read the file, and the file might change.
			value = "-"
		}
		args = append(args, "--"+flag.Name+"="+value)
	})
	// A dropped SSH connection must not leave the provider stopped.
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	n := retire.Node{Executable: self, Config: c, Manifest: c.Instance().ManifestPath(), Stdin: o.planContent, Log: a.stderr}
	if o.DryRun {
		err = n.Run(args, a.stdout, a.stderr)
	} else {
		err = n.Restart(cmd.Context(), args, a.stdout, a.stderr)
	}
	code := cli.ExitRuntime
	if exitErr, ok := errors.AsType[*exec.ExitError](err); ok && exitErr.Exited() {
		code = exitErr.ExitCode()
	}
	return cli.Exit(code, err)
}
