package main

import (
	"errors"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/observe"
	"github.com/baokms/baokms/internal/provider/serve"
	"github.com/baokms/baokms/internal/version"
)

func (a *app) newServeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Serve KMS v2 to the API server of this node",
		Long: `serve runs the provider. It logs in to OpenBao and verifies the Transit key
before it encrypts any data. server.bindSocket controls whether the KMS v2
socket opens before this verification. Logs go to standard error. On SIGTERM or
SIGINT, the provider waits up to 5 seconds for in-flight requests and exits.

The exit code is 3 if the configuration is invalid, and 5 if startup fails.`,
		Example: `  bao-kms-provider serve --config /etc/openbao-kms/config.yaml`,
		Args:    cobra.NoArgs,
	}
	path := addConfigFlag(cmd)
	dev := cmd.Flags().Bool("dev", false, "allow plain HTTP to OpenBao on a loopback IP address; never use in production")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		// A slow or closed reader of standard error must not block or terminate the provider. The
		// final error message also goes through the queue.
		signal.Ignore(syscall.SIGPIPE)
		a.log = observe.NewQueue(a.stderr)
		cmd.SetErr(a.log)
		o := serve.Options{ConfigPath: config.Path(*path, a.getenv), Dev: *dev, Getenv: a.getenv, Build: version.Get(), Logs: a.log}
		err := a.serve(cmd.Context(), o)
		var configErr *config.Error
		if err == nil || errors.As(err, &configErr) {
			return err
		}
		return cli.Exit(cli.ExitRuntime, err)
	}
	return cmd
}
