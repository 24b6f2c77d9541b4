package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
)

func (a *app) newVerifyRotationCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "verify-rotation",
		Aliases: []string{"rotation-plan"}, // a command of openbao-kubernetes-kms
		Short:   "Show key versions and check this node before a rewrite",
		Long: `verify-rotation compares the key versions in this node's registry with those in
OpenBao, and shows the pending version and its promotion time. If the key cannot
be read, it shows the local state, marked as not compared. It changes nothing.

The command also runs the local checks that must pass before you rewrite data
or retire old key versions. It reports limited confidence, because one
node cannot determine which versions other nodes, etcd or backups use.

The exit code is 4 if a check failed, or else 6 if a check got no answer, for
example because the provider is stopped.`,
		Example: `  runuser -u openbao-kms -- \
    bao-kms-provider verify-rotation --output json > node-1.json`,
		Args: cobra.NoArgs,
	}
	a.configureReportCommand(cmd, func(ctx context.Context, o doctor.Options) (*output.Report, error) {
		return doctor.VerifyRotation(ctx, o), nil
	})
	return cmd
}
