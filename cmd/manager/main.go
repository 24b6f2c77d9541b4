// Command bao-kms-manager is the optional companion of bao-kms-provider. It runs the
// KMSRotationPlan and OpenBaoCluster controllers and the node reporter, and provides the related
// client commands. Installed as kubectl-baokms, it is a kubectl plugin with only the client
// commands. See docs/design/manager.md.
//
// This package defines flags, help, output and exit codes. The commands are implemented in the
// packages under internal/.
//
// Results go to standard output. Errors and logs go to standard error.
package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan"
	"github.com/baokms/baokms/internal/planclient"
)

// runtimeError attaches the runtime failure exit code to err.
func runtimeError(err error) error { return cli.Exit(cli.ExitRuntime, err) }

// planError attaches the exit code to an error from package planclient. It returns nil for nil.
func planError(err error) error {
	switch {
	case errors.Is(err, planclient.ErrUnknown):
		return cli.ExitWithResult(report.Unknown, err)
	case planclient.IsRefusal(err):
		return cli.ExitWithResult(report.Fail, err)
	}
	return runtimeError(err)
}

// app holds the dependencies of the commands, so that tests can replace them.
type app struct {
	stdout, stderr io.Writer
	getenv         func(string) string
	// isPlugin is true if the program runs as the kubectl plugin.
	isPlugin bool
	// runController runs the KMSRotationPlan controller until ctx is canceled.
	runController func(context.Context, *rest.Config, kmsrotationplan.Options) error
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// Restore the default handlers, so that a second signal terminates the process immediately.
	context.AfterFunc(ctx, stop)
	a := &app{stdout: os.Stdout, stderr: os.Stderr, getenv: os.Getenv, runController: kmsrotationplan.Run}
	a.isPlugin = strings.HasPrefix(filepath.Base(os.Args[0]), pluginExecutable)
	os.Exit(a.run(ctx, os.Args[1:]))
}

// run executes a command line and returns the exit code.
func (a *app) run(ctx context.Context, args []string) int {
	return cli.Run(ctx, a.rootCommand(), args, nil)
}
