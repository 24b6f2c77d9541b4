package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/controller/openbaocluster/launcher"
)

// prepareServerCommand returns the command of an OpenBao pod's init container.
func (a *app) prepareServerCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "prepare-server DIRECTORY",
		Short: "Copy this executable for use in the OpenBao image",
		Long: `prepare-server copies this executable to a directory, so that the OpenBao
container can run the server command. The controller runs it in an init
container.`,
		Example: `  bao-kms-manager openbao prepare-server /openbao/launcher`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(_ *cobra.Command, args []string) error { return runtimeError(launcher.CopyExecutable(args[0])) },
	}
}

// serverCommand returns the command of an OpenBao pod's main container.
func (a *app) serverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Start OpenBao, and hide an empty node until it has joined",
		Long: `server replaces itself with "bao server". If the node has no data, it first runs
OpenBao with an API that only the pod can reach, so that no client can
initialize it, and waits until it has joined its cluster. The bao executable
must be in PATH. The controller runs this command in the OpenBao pods.`,
		Example: `  bao-kms-manager openbao server --server-config /openbao/config/config.hcl`,
		Args:    cobra.NoArgs,
	}
	logs, o := addLoggingFlags(cmd), launcher.Options{Binary: "bao"}
	cmd.Flags().StringVar(&o.ConfigFile, "server-config", "", "`path` of the server configuration")
	cmd.Flags().StringVar(&o.InitConfigFile, "init-config", "", "`path` of a voter's initialization file")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.ConfigFile == "" {
			return cli.UsageError("--server-config is required")
		}
		o.Logger = logs.setUpLogger(os.Stderr)
		return runtimeError(launcher.Run(cmd.Context(), o))
	}
	return cmd
}
