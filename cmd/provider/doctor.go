package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
)

func (a *app) newDoctorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "doctor",
		Aliases: []string{"verify-key"}, // a command of openbao-kubernetes-kms
		Short:   "Diagnose problems on this node and suggest fixes",
		Long: `doctor checks the configuration, connectivity to OpenBao, authentication and
capabilities, the Transit key, this node's key registry, the socket and the
running provider. If a check fails, the checks that depend on it are skipped.

Run it before the first start, after changing the EncryptionConfiguration (with
--encryption-config), and when troubleshooting. It works while the provider or
the API server is down. Apart from logging in once, it changes nothing on the
node or in OpenBao. Run it as the provider's user, so that it has the same file
permissions. If that user cannot read the EncryptionConfiguration, pass the file
on standard input.

doctor also checks that an API server calls the provider, and that none of its
decryptions failed in the last five minutes. To check the API server's own reads
and writes, pass its metrics with --api-server-metrics-file. doctor does not
inspect stored data; use 'kubectl baokms evidence' for that.

The exit code is 4 if a check failed, or else 6 if a check got no answer.`,
		Example: `  runuser -u openbao-kms -- bao-kms-provider doctor
  runuser -u openbao-kms -- bao-kms-provider doctor \
    --encryption-config /etc/kubernetes/openbao-kms/encryption-config.yaml
  bao-kms-provider doctor --api-server-metrics-file - < metrics.txt
  bao-kms-provider doctor --output json |
    jq '.checks[] | select(.result == "fail")'`,
		Args: cobra.NoArgs,
	}
	path, format := addConfigFlag(cmd), cli.AddOutputFlag(cmd)
	encryption := cmd.Flags().String("encryption-config", "",
		"EncryptionConfiguration `file` to check against this provider, or - for standard input")
	metrics := cmd.Flags().String("api-server-metrics-file", "",
		"`file` with the /metrics output of this node's API server, or - for standard input")
	startup := cmd.Flags().Bool("startup", false,
		"only check that a new provider process would work, as before a restart")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *encryption == "-" && *metrics == "-" {
			return cli.UsageError("only one of --encryption-config and --api-server-metrics-file can read standard input")
		}
		if *startup && *metrics != "" {
			return cli.UsageError("--startup does not check the API server; omit it or --api-server-metrics-file")
		}
		return a.runReport(cmd.Context(), *path, *format, func(ctx context.Context, o doctor.Options) (*output.Report, error) {
			o.EncryptionConfig, o.APIServerMetrics, o.ManifestDir = *encryption, *metrics, config.ManifestDir
			o.StartupOnly = *startup
			return doctor.Doctor(ctx, o), nil
		})
	}
	return cmd
}
