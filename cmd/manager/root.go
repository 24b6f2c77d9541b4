package main

import (
	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/planclient/view"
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
it, and only the install command changes a node.`,
		Example: `  # Show the state of the key and the next step
  bao-kms-manager status

  # Re-encrypt all Secrets with the active key
  bao-kms-manager rewrite secrets`,
	}
	cli.AddGroup(root, "Setup", a.initCommand(), a.installCommand())
	cli.AddGroup(root, "Inspection", a.statusCommand(), a.evidenceCommand())
	cli.AddGroup(root, "Key Rotation", a.rewriteCommand(), a.retireCommand())
	root.AddCommand(cli.NewVersionCommand(program, view.APIVersion))
	if a.isPlugin {
		configurePlugin(root)
	} else {
		cli.AddGroup(root, "Server", a.runCommand(), a.reporterCommand(), a.openbaoCommand())
		root.AddCommand(cli.NewGenerateManCommand(manSections))
	}
	cli.Configure(root, a.stdout, a.stderr)
	return root
}
