package main

import (
	"os"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/controller/openbaocluster"
)

// openbaoNamespace is where config/openbao installs the controller and its clusters.
const openbaoNamespace = "baokms-openbao"

func (a *app) openbaoCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "openbao",
		Short: "Run the OpenBaoCluster controller",
		Long: `openbao initializes each OpenBaoCluster once, then reconciles its certificates,
volumes and Raft voters. It never modifies a provider's key. It logs to standard
error and runs until it receives SIGTERM or SIGINT. OpenBao keeps running
without it.

With leader election, only the replica that holds the Lease is active.

The exit code is 5 if the controller cannot start or loses its Lease.`,
		Example: `  # In a pod, as deployed by config/openbao
  bao-kms-manager openbao

  # Watch two namespaces
  bao-kms-manager openbao --watch-namespace keys --watch-namespace test-keys`,
		Args: cobra.NoArgs,
	}
	flags := addProcessFlags(cmd, openbaocluster.LeaseName, openbaoNamespace, ":8085", ":8444")
	namespaces := cmd.Flags().StringArray("watch-namespace", nil, "`namespace` to watch; can be repeated (default the Lease's namespace)")
	image := cmd.Flags().String("manager-image", "",
		"manager `image` for the OpenBao pods and Jobs (default this pod's image)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		o, config, err := flags.buildOptions(a)
		if err != nil {
			return err
		}
		options := openbaocluster.Options{Options: o, Namespaces: *namespaces, Image: *image}
		if len(options.Namespaces) == 0 {
			options.Namespaces = []string{o.LeaseNamespace}
		}
		// The controller is mostly idle, so trade CPU time for a lower memory peak.
		if os.Getenv("GOGC") == "" {
			debug.SetGCPercent(50)
		}
		run := func() error { return openbaocluster.Run(cmd.Context(), config, options) }
		return runAndLog(o.Logger, "manager", run, "namespaces", options.Namespaces)
	}
	cli.AddGroup(cmd, "Pod and Job", a.prepareServerCommand(), a.serverCommand(), a.reloadCommand(), a.snapshotCommand(),
		a.verifyBackupCommand(), a.checkBackupsCommand(), a.restoreCommand(), a.prepareDrillCommand(), a.drillCommand())
	return cmd
}

// reloadCommand returns the command of the certificate reload sidecar.
func (a *app) reloadCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reload-certificate",
		Short: "Signal OpenBao in this pod when its certificate changes",
		Long: `reload-certificate is a sidecar for OpenBao releases before 2.7.0, which do not
reload certificates automatically. It must run in the same pod and as the same
user as OpenBao. It checks the certificate every 10 seconds and sends SIGHUP
when the content has changed.`,
		Example: `  bao-kms-manager openbao reload-certificate --file /openbao/tls/tls.crt`,
		Args:    cobra.NoArgs,
	}
	logs := addLoggingFlags(cmd)
	file := cmd.Flags().String("file", "", "`path` of the certificate")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *file == "" {
			return cli.UsageError("--file is required")
		}
		r := openbaocluster.Reloader{File: *file, ProcDir: "/proc", Interval: 10 * time.Second, Logger: logs.setUpLogger(os.Stderr)}
		return runtimeError(r.Run(cmd.Context()))
	}
	return cmd
}
