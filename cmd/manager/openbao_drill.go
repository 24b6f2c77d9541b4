package main

import (
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/controller/openbaocluster/drill"
	"github.com/baokms/baokms/internal/controller/openbaocluster/launcher"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

// prepareDrillCommand returns the command of a restore drill's init container.
func (a *app) prepareDrillCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "prepare-drill",
		Short: "Download the newest backup for a restore drill",
		Long: `prepare-drill downloads and verifies a cluster's newest backup. It writes a copy
without leases, audit devices or user data to the working directory, together
with this executable. The controller runs this command in an init container
(see spec.restoreDrills).

It prints the outcome as JSON.`,
		Example: `  bao-kms-manager openbao prepare-drill --store-dir /snapshots \
    --work-dir /drill --openbao-cluster-id 0b0e7c52-6f1d-4a39-9c57-3d2a8e41f6b0`,
		Args: cobra.NoArgs,
	}
	storeOptions := addStoreFlags(cmd)
	clusterID := cmd.Flags().String("openbao-cluster-id", "", "`ID` of the cluster")
	owner := cmd.Flags().String("owner", "", "ignore backups whose owner is not this `ID`")
	dir := cmd.Flags().String("work-dir", "", "empty working `directory`")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *clusterID == "" || *dir == "" {
			return cli.UsageError("--openbao-cluster-id and --work-dir are required")
		}
		return a.runStoreJob(storeOptions, func(store snapshot.Store) (snapshot.Result, error) {
			if err := launcher.CopyExecutable(*dir); err != nil {
				return snapshot.Result{}, err
			}
			return drill.Prepare(cmd.Context(), store, *clusterID, *owner, *dir)
		})
	}
	return cmd
}

// drillCommand returns the command that a restore drill runs in the OpenBao image.
func (a *app) drillCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "Restore a prepared backup into a temporary OpenBao server",
		Long: `drill starts a temporary OpenBao server, restores the output of prepare-drill,
restarts the server and decrypts a canary. The bao executable must be in PATH.
The controller runs this command in Jobs (see spec.restoreDrills).

It prints the outcome as JSON, and the server's log to standard error.`,
		Example: `  bao-kms-manager openbao drill --work-dir /drill --canary "$CIPHERTEXT" \
    --seal-config "$SEAL_HCL"`,
		Args: cobra.NoArgs,
	}
	flags := cmd.Flags()
	o := drill.Options{Binary: "bao", Address: "127.0.0.1:8200", ClusterAddress: "127.0.0.1:8201", Log: os.Stderr}
	flags.StringVar(&o.Dir, "work-dir", "", "working `directory` of prepare-drill")
	flags.StringVar(&o.Canary, "canary", "", "`ciphertext` of the cluster ID under the canary key")
	flags.StringVar(&o.SealConfig, "seal-config", "", "`HCL` that configures the seal")
	flags.BoolVar(&o.AllowConnections, "allow-connections", false, "let the server open connections, as a remote seal requires")
	flags.DurationVar(&o.StepTimeout, "step-timeout", 2*time.Minute, "time limit for each step, such as unsealing")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.Dir == "" || o.Canary == "" || o.SealConfig == "" {
			return cli.UsageError("--work-dir, --canary and --seal-config are required")
		}
		result, err := drill.Run(cmd.Context(), o)
		return runtimeError(errors.Join(err, a.writeJobReport(snapshot.NewReport(result, err))))
	}
	return cmd
}
