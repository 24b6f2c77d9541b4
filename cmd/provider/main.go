// Command bao-kms-provider is the KMS v2 provider for OpenBao Transit. It also provides
// administration commands for control-plane nodes (docs/design/config-and-cli.md).
//
// This package defines only flags, help, output and exit codes. internal/provider implements the
// commands and makes all decisions about keys.
//
// Results go to standard output. Errors and logs go to standard error.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/observe"
	"github.com/baokms/baokms/internal/provider/serve"
)

// app holds the process dependencies that the commands share and tests replace.
type app struct {
	stdout, stderr io.Writer
	getenv         func(string) string
	// serve runs the provider until ctx is canceled.
	serve func(ctx context.Context, o serve.Options) error
	// log buffers the standard error output of serve. It is nil for other commands.
	log *observe.Queue
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// Restore default signal handling, so that a second signal terminates the process immediately.
	context.AfterFunc(ctx, stop)
	a := &app{stdout: os.Stdout, stderr: os.Stderr, getenv: os.Getenv, serve: serve.Run}
	os.Exit(a.run(ctx, os.Args[1:]))
}

// run executes a command line and returns the exit code.
func (a *app) run(ctx context.Context, args []string) int {
	if err := hardenProcess(); err != nil {
		fmt.Fprintf(a.stderr, "%s: %v\n", program, err)
		return cli.ExitRuntime
	}
	code := cli.Run(ctx, a.newRootCommand(), args, formatConfigError)
	if a.log != nil {
		a.log.Flush()
	}
	return code
}

// hardenProcess protects the process's memory, and must run before any secret is read.
// It also discards the output of the standard logger, which libraries use for unsanitized data:
// net/http, for example, logs unsolicited responses (docs/design/overview.md, invariant 10).
func hardenProcess() error {
	if err := protectMemory(); err != nil {
		return err
	}
	log.SetOutput(io.Discard)
	return nil
}

// formatConfigError formats a configuration error with one line per problem.
func formatConfigError(err error) (int, []string) {
	if configErr, ok := errors.AsType[*config.Error](err); ok {
		return cli.ExitConfiguration, configErr.Lines()
	}
	return 0, nil
}
