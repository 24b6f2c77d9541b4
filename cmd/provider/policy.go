package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/policy"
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
and key of the configuration. The provider needs nothing more.`,
		Example: `  bao-kms-provider policy openbao`,
		Args:    cobra.NoArgs,
	}
	path := addConfigFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		c, err := a.loadConfig(*path)
		if err != nil {
			return err
		}
		_, err = io.WriteString(a.stdout, policy.Render(c.Transit.MountPath, c.Transit.KeyName))
		return err
	}
	return cmd
}
