package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
)

const program = "bao-kms-provider"

// newRootCommand builds the command tree.
func (a *app) newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   program,
		Short: "Kubernetes KMS v2 provider for OpenBao Transit",
		Long: `bao-kms-provider encrypts kube-apiserver's data encryption key seeds with a key
in the OpenBao Transit secrets engine. It serves the KMS v2 API on a Unix socket
on a control-plane node, and provides commands to administer that node.`,
		Example: `  # Check this node for problems
  bao-kms-provider doctor

  # Run the provider
  bao-kms-provider serve`,
	}
	cli.AddGroup(root, "Setup and Diagnostic", a.newConfigCommand(), a.newPolicyCommand(), a.newTPMRequestCommand(),
		a.newDoctorCommand(), a.newProbeCommand(), a.newBenchmarkCommand())
	cli.AddGroup(root, "Server", a.newServeCommand())
	cli.AddGroup(root, "Key Rotation", a.newVerifyRotationCommand(), a.newRetireCommand(), a.newRestoreCommand())
	root.AddCommand(cli.NewVersionCommand(program, output.APIVersion))
	a.addOverrideFlags(root)
	root.AddCommand(cli.NewGenerateManCommand(manSections))
	cli.Configure(root, a.stdout, a.stderr)
	return root
}

// addOverrideFlags adds the global flags of openbao-kubernetes-kms, so that its manifests and units
// keep working. The flags are hidden in favor of the environment variables. Package config reads
// both through a.getenv.
func (a *app) addOverrideFlags(root *cobra.Command) {
	flags, getenv := root.PersistentFlags(), a.getenv
	for field, names := range config.Overrides {
		name := strings.TrimPrefix(names[0], "--")
		flags.String(name, "", "overrides "+field)
		cobra.CheckErr(flags.MarkHidden(name))
	}
	a.getenv = func(name string) string {
		if flag := flags.Lookup(strings.TrimPrefix(name, "--")); flag != nil {
			return flag.Value.String()
		}
		return getenv(name)
	}
}

// addConfigFlag adds --config and returns a pointer to its value.
func addConfigFlag(cmd *cobra.Command) *string {
	value := cmd.Flags().String("config", "",
		"configuration `file` (default $BAO_KMS_PROVIDER_CONFIG or /etc/openbao-kms/config.yaml)")
	cli.RegisterCompletion(cmd, "config", cobra.ShellCompDirectiveDefault)
	return value
}
