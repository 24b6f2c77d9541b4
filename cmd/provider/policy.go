package main

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/cli/setup"
)

func (a *app) newPolicyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "policy",
		Short: "Print the policy that the provider requires",
		Long: `policy prints the permissions that the provider requires, for an OpenBao
administrator to review and apply. It makes no changes.`,
		Example: `  bao-kms-provider policy openbao`,
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return cli.UsageError("a policy type is required: openbao")
		},
	}
	cmd.AddCommand(a.newPolicyOpenBaoCommand())
	return cmd
}

func (a *app) newPolicyOpenBaoCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "openbao",
		Short: "Print the least-privilege OpenBao policy, in HCL",
		Long: `policy openbao prints the least-privilege policy, in HCL, for the Transit mount
and key of the configuration. The provider needs nothing more.

With --setup, it prints a shell script that creates the mount, key, policy, auth
method and role. The script's header lists its input files. Run the script again
to update an existing role.`,
		Example: `  bao-kms-provider policy openbao
  bao-kms-provider policy openbao --setup > openbao.sh`,
		Args: cobra.NoArgs,
	}
	path := addConfigFlag(cmd)
	printScript := cmd.Flags().Bool("setup", false, "Print the complete OpenBao setup script")
	var script setup.ScriptOptions
	cmd.Flags().StringVar(&script.Backend, "backend", setup.OpenBao, "Server that the --setup script configures: openbao or vault")
	cli.RegisterCompletion(cmd, "backend", cobra.ShellCompDirectiveNoFileComp, setup.OpenBao, setup.Vault)
	cmd.Flags().StringSliceVar(&script.CommonNames, "cert-common-name", nil,
		"Common names of all nodes' certificates, for --setup with auth.method cert")
	cmd.Flags().StringSliceVar(&script.BoundCIDRs, "bound-cidrs", nil,
		"Source addresses or CIDR blocks that may use the role, for --setup")
	cmd.RunE = func(*cobra.Command, []string) error {
		if len(script.BoundCIDRs) > 0 && !*printScript {
			return cli.UsageError("--bound-cidrs requires --setup, because it restricts the role and not the policy")
		}
		c, err := a.loadConfig(*path)
		if err != nil {
			return err
		}
		text := policy.Render(c.Transit.MountPath, c.Transit.KeyName)
		if *printScript {
			text, err = setup.RenderOpenBaoScript(c, script)
		}
		if flagErr, ok := errors.AsType[*setup.FlagError](err); ok {
			return cli.Exit(cli.ExitUsage, flagErr)
		}
		if err != nil {
			return err
		}
		_, err = io.WriteString(a.stdout, text)
		return err
	}
	return cmd
}
