package main

import (
	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/view"
)

const program = "bao-kms-manager"

// rootCommand builds the command tree.
func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   program,
		Short: "Track key rotation and retirement across a control plane",
		Long: `bao-kms-manager reports whether every bao-kms-provider in a control plane uses
the same key, when data can safely be rewritten, and which old key versions a
retirement would remove or has removed on each node. No API server depends on
it, and only the install command changes a node.

Exit codes: 0 success, 1 unclassified, 2 usage, 4 a check failed, 5 runtime
failure.`,
		Example: `  # Show the status and next steps of a rotation
  bao-kms-manager plan show workload-a-2026q4

  # Run the controller outside the cluster
  bao-kms-manager run --kubeconfig admin.conf`,
	}
	root.AddCommand(a.runCommand(), a.reporterCommand(), a.planCommand(), a.openbaoCommand(), a.evidenceCommand(),
		a.rewriteCommand(), cli.NewVersionCommand(program, view.APIVersion))
	root.AddCommand(cli.NewGenerateManCommand(manSections))
	root.AddCommand(a.installCommand())
	cli.Configure(root, a.stdout, a.stderr)
	return root
}
