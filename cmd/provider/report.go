package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/version"
)

// reportFunc inspects this node and returns a report.
type reportFunc func(ctx context.Context, o doctor.Options) (*output.Report, error)

// configureReportCommand adds --config and --output to cmd and makes it print a report. The
// configuration is loaded first, so that all these commands report an invalid file in the same way.
func (a *app) configureReportCommand(cmd *cobra.Command, buildReport reportFunc) {
	path, format := addConfigFlag(cmd), cli.AddOutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if _, err := a.loadConfig(*path); err != nil {
			return err
		}
		return a.runReport(cmd.Context(), *path, *format, buildReport)
	}
}

// runReport builds and prints a report.
func (a *app) runReport(ctx context.Context, path string, format string, buildReport reportFunc) error {
	r, err := buildReport(ctx, a.newDoctorOptions(path))
	return a.handleResult(r, err, format)
}

func (a *app) newDoctorOptions(path string) doctor.Options {
	return doctor.Options{ConfigPath: config.Path(path, a.getenv), Getenv: a.getenv, Build: version.Get()}
}

// handleResult prints r if it is not nil, and converts the outcome to an error with an exit code.
func (a *app) handleResult(r *output.Report, err error, format string) error {
	if r != nil {
		if writeErr := a.writeReport(r, format); writeErr != nil {
			return errors.Join(err, wrapWriteError(r, writeErr))
		}
	}
	var configErr *config.Error
	switch {
	case errors.As(err, &configErr):
		return err
	case err != nil:
		return cli.Exit(cli.ExitRuntime, err)
	}
	return cli.ExitWithResult(r.Result, nil)
}

// wrapWriteError describes a failure to print r. If the command made changes, the error states
// this, so that the user does not assume that the operation failed.
func wrapWriteError(r *output.Report, err error) error {
	if r.Change != nil && r.Applied {
		return fmt.Errorf("the plan was applied and the state hash is now %s, but writing the report failed: %w", r.NextStateHash, err)
	}
	return fmt.Errorf("writing the report failed: %w", err)
}

func (a *app) writeReport(r *output.Report, format string) error {
	if format == cli.JSON {
		return cli.WriteJSON(a.stdout, r)
	}
	return output.WriteText(a.stdout, r, cli.TextStyle(a.stdout, a.getenv))
}

// missingFlagsError returns a usage error for missing required flags.
func missingFlagsError(flags ...string) error {
	return cli.UsageError("missing required flag: " + strings.Join(flags, ", "))
}
