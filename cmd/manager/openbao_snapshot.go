package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"time"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

const ignoreUpToUsage = "`name` of the newest backup, to confirm that it is not restored"

// terminationLog is the default path of a container's termination message.
const terminationLog = "/dev/termination-log"

// snapshotCommand returns the command that snapshot Jobs run.
func (a *app) snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Save an OpenBao Raft snapshot to a directory or bucket",
		Long: `snapshot downloads a Raft snapshot from the OpenBao leader, saves it and reads
it back. It reports Transit key versions that only earlier snapshots have. It
then verifies the earlier snapshots of the same cluster and owner, and deletes
the expired ones. The controller runs this command in Jobs (see spec.snapshots).

It prints the outcome as JSON. The exit code is 0 if the snapshot was saved,
even if the output reports an error about earlier snapshots.`,
		Example: `  bao-kms-manager openbao snapshot --address https://bao.keys.svc:8200 \
    --tls-server-name bao.keys.svc --ca ca.crt --token-file token \
    --store-dir /snapshots`,
		Args: cobra.NoArgs,
	}
	flags, o := cmd.Flags(), snapshot.Options{}
	logs, storeOptions := addLoggingFlags(cmd), addStoreFlags(cmd)
	addOpenBaoFlags(cmd, &o.Server, render.RoleSnapshot)
	flags.StringVar(&o.Owner, "owner", "", "`ID` of the snapshot's owner; snapshots of other owners are never deleted")
	flags.StringArrayVar(&o.KeyPaths, "transit-key-path", nil, "API `path` of a Transit key whose versions are recorded; can be repeated")
	flags.StringArrayVar(&o.AcceptedLosses, "accept-key-loss", nil,
		"API `path` of a Transit key whose lost versions are not needed; can be repeated")
	flags.StringVar(&o.IgnoreUpTo, "ignore-up-to", "", ignoreUpToUsage)
	flags.IntVar(&o.Keep, "keep", 28, "number of recent snapshots to retain")
	flags.DurationVar(&o.MinAge, "min-age", 7*24*time.Hour, "how long to retain every snapshot, regardless of --keep")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.Address == "" || o.CAFile == "" || o.TokenFile == "" || o.Keep < 1 {
			return cli.UsageError("--address, --ca and --token-file are required, and --keep must be at least 1")
		}
		ctx := logr.NewContextWithSlogLogger(cmd.Context(), logs.setUpLogger(os.Stderr))
		return a.runStoreJob(storeOptions, func(store snapshot.Store) (snapshot.Result, error) {
			return snapshot.Take(ctx, store, o)
		})
	}
	return cmd
}

// verifyBackupCommand returns the command of the Job that looks for the last snapshot.
func (a *app) verifyBackupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify-backup NAME",
		Short: "Check that a backup is in its store and intact",
		Long: `verify-backup reads a snapshot from a directory or bucket and compares it with
its manifest. NAME is CLUSTERID/TIMESTAMP.snap. The command changes nothing. The
controller runs it in a Job every hour.

It prints the outcome as JSON.`,
		Example: `  bao-kms-manager openbao verify-backup --store-dir /snapshots \
    0b0e7c52-6f1d-4a39-9c57-3d2a8e41f6b0/20261224T060000.000Z.snap`,
		Args: cobra.ExactArgs(1),
	}
	storeOptions := addStoreFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.runStoreJob(storeOptions, func(store snapshot.Store) (snapshot.Result, error) {
			return snapshot.Verify(cmd.Context(), store, args[0])
		})
	}
	return cmd
}

// checkBackupsCommand returns the command of the Job that precedes initialization.
func (a *app) checkBackupsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check-backups",
		Short: "Check that a new OpenBao cluster would not ignore backups",
		Long: `check-backups fails if the newest backup in a directory or bucket is neither
selected for a restore nor explicitly ignored. It verifies the selected backup
and changes nothing. The controller runs this command in a Job before it
initializes a cluster.

It prints the outcome as JSON.`,
		Example: `  bao-kms-manager openbao check-backups --s3-bucket backups --s3-prefix bao`,
		Args:    cobra.NoArgs,
	}
	storeOptions, selection := addStoreFlags(cmd), addSelectionFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return a.runStoreJob(storeOptions, func(store snapshot.Store) (snapshot.Result, error) {
			return snapshot.Check(cmd.Context(), store, *selection)
		})
	}
	return cmd
}

// restoreCommand returns the command that restore Jobs run.
func (a *app) restoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Restore a backup into a new OpenBao cluster",
		Long: `restore replaces all data of a new single-node OpenBao cluster with a backup.
It does nothing if the server already has the backup's cluster ID. The
controller runs this command in a Job (see spec.init.restore) and then restarts
the node.

It prints the outcome as JSON.`,
		Example: `  bao-kms-manager openbao restore --address https://bao.keys.svc:8200 \
    --tls-server-name bao.keys.svc --ca ca.crt --token-file token \
    --store-dir /snapshots \
    --openbao-cluster-id 0b0e7c52-6f1d-4a39-9c57-3d2a8e41f6b0`,
		Args: cobra.NoArgs,
	}
	storeOptions, selection := addStoreFlags(cmd), addSelectionFlags(cmd)
	var server snapshot.Server
	addOpenBaoFlags(cmd, &server, render.RoleRestore)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if server.Address == "" || server.CAFile == "" || server.TokenFile == "" || selection.ClusterID == "" {
			return cli.UsageError("--address, --ca, --token-file and --openbao-cluster-id are required")
		}
		return a.runStoreJob(storeOptions, func(store snapshot.Store) (snapshot.Result, error) {
			return snapshot.Restore(cmd.Context(), store, *selection, server)
		})
	}
	return cmd
}

func addStoreFlags(cmd *cobra.Command) *snapshot.StoreOptions {
	flags, o := cmd.Flags(), &snapshot.StoreOptions{}
	flags.StringVar(&o.Dir, "store-dir", "", "`directory` that stores the snapshots")
	flags.StringVar(&o.S3.Bucket, "s3-bucket", "", "`bucket` that stores the snapshots; credentials come from the AWS_ variables")
	flags.StringVar(&o.S3.Endpoint, "s3-endpoint", "https://s3.amazonaws.com", "`URL` of the S3 API")
	flags.StringVar(&o.S3.Prefix, "s3-prefix", "", "`folder` in the bucket")
	flags.StringVar(&o.S3.Region, "s3-region", "", "`region` of the bucket (default detected)")
	flags.StringVar(&o.S3.CAFile, "s3-ca", "", "`path` of an additional CA certificate for the S3 endpoint")
	return o
}

func addOpenBaoFlags(cmd *cobra.Command, server *snapshot.Server, role string) {
	flags := cmd.Flags()
	flags.StringVar(&server.Address, "address", "", "`URL` of any OpenBao node")
	flags.StringVar(&server.ServerName, "tls-server-name", "", "TLS server `name` in the nodes' certificates")
	flags.StringVar(&server.CAFile, "ca", "", "`path` of the CA certificate")
	flags.StringVar(&server.TokenFile, "token-file", "", "`path` of a service account token")
	flags.StringVar(&server.Mount, "auth-mount", "auth/"+render.AuthMount, "mount `path` of the auth method, including auth/")
	flags.StringVar(&server.Role, "auth-role", role, "auth `role`")
}

func addSelectionFlags(cmd *cobra.Command) *snapshot.Selection {
	flags, s := cmd.Flags(), &snapshot.Selection{}
	flags.StringVar(&s.ClusterID, "openbao-cluster-id", "", "`ID` of the cluster to restore")
	flags.StringVar(&s.Snapshot, "snapshot", "", "`file` in that cluster's folder (default the newest)")
	flags.StringVar(&s.IgnoreUpTo, "ignore-up-to", "", ignoreUpToUsage)
	flags.StringVar(&s.Version, "openbao-version", "", "OpenBao `version` of the new cluster")
	flags.StringArrayVar(&s.SealKeyIDs, "seal-key-id", nil, "`ID` of a static seal key of the new cluster; can be repeated")
	return s
}

// runStoreJob opens the store, calls run and writes the report to standard output and, in a
// container, to the termination message.
func (a *app) runStoreJob(o *snapshot.StoreOptions, run func(snapshot.Store) (snapshot.Result, error)) error {
	if (o.Dir == "") == (o.S3.Bucket == "") {
		return cli.UsageError("exactly one of --store-dir and --s3-bucket is required")
	}
	var result snapshot.Result
	store, err := o.Open()
	if err == nil {
		result, err = run(store)
	}
	report := snapshot.NewReport(result, err)
	if result.File != "" {
		err = nil // Retrying the Job would only add more snapshots.
	}
	return runtimeError(errors.Join(err, a.writeJobReport(report)))
}

func (a *app) writeJobReport(report any) error {
	var message bytes.Buffer
	encoder := json.NewEncoder(&message)
	encoder.SetEscapeHTML(false) // Escaping an HTML error page could exceed the message size limit.
	if err := encoder.Encode(report); err != nil {
		return err
	}
	_, err := a.stdout.Write(message.Bytes())
	if _, statErr := os.Stat(terminationLog); statErr == nil {
		err = errors.Join(err, os.WriteFile(terminationLog, message.Bytes(), 0o600))
	}
	return err
}
