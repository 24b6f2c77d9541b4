package main

import (
	"net"

	"github.com/spf13/cobra"
	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/reporter"
)

// nodeNameVariable is the environment variable that the pod spec sets to the node name.
const nodeNameVariable = "NODE_NAME"

func (a *app) reporterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "node-reporter",
		Short: "Keep this node's KMSNodeReport up to date",
		Long: `node-reporter reads the report socket of the local bao-kms-provider and updates
the KMSNodeReport named after that provider and node, on every change and as a
heartbeat. It writes no other object. It logs to standard error and runs until
it receives SIGTERM or SIGINT. /readyz succeeds while the KMSNodeReport reflects
the reporter's latest observation.

The exit code is 5 if the reporter cannot start.`,
		Example: `  # In a pod with NODE_NAME set from spec.nodeName
  bao-kms-manager node-reporter \
    --report-socket /run/openbao-kms-report/report.sock \
    --api-server-metrics "[$HOST_IP]:6443"

  # On the host, reporting to a management cluster
  bao-kms-manager node-reporter --node-name cp-1 --kubeconfig management.conf \
    --renew-token --report-socket /run/openbao-kms-report/report.sock`,
		Args: cobra.NoArgs,
	}
	flags := cmd.Flags()
	cluster, logs := addKubeconfigFlags(cmd), addLoggingFlags(cmd)
	var o reporter.Options
	flags.StringVar(&o.Node, "node-name", a.getenv(nodeNameVariable), "`name` of the Node object (default $"+nodeNameVariable+")")
	flags.Lookup("node-name").DefValue = ""
	flags.StringVar(&o.Socket, "report-socket", "", "`path` of the provider's report socket, server.reportSocketPath")
	metrics := flags.String("api-server-metrics", "", "`address` (HOST:PORT) of the API server on this node, to report the keys that it uses")
	renew := flags.Bool("renew-token", false, "renew the service account token in the kubeconfig's tokenFile; not needed in a pod")
	flags.DurationVar(&o.Interval, "interval", reporter.DefaultInterval, "maximum `duration` between polls of the report socket")
	flags.DurationVar(&o.Heartbeat, "heartbeat", reporter.DefaultHeartbeat, "maximum `duration` between writes of an unchanged report")
	probes := flags.String("health-probe-bind-address", ":8084", "`address` for /healthz and /readyz; 0 disables them")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case o.Node == "":
			return cli.UsageError("the node name is required; set --node-name or $" + nodeNameVariable)
		case o.Socket == "":
			return cli.UsageError("--report-socket is required")
		}
		config, _, err := cluster.loadConfig()
		if err != nil {
			return err
		}
		if *renew && config.BearerTokenFile == "" {
			return cli.UsageError("--renew-token requires a kubeconfig user with a tokenFile")
		}
		if *metrics != "" {
			if o.APIServer, err = localAPIServerConfig(config, *metrics); err != nil {
				return err
			}
		}
		if o.Client, err = reporter.NewClient(config); err != nil {
			return runtimeError(err)
		}
		o.Logger = logs.setUpLogger(a.stderr)
		r, err := reporter.New(o)
		if err != nil {
			return cli.Exit(cli.ExitUsage, err)
		}
		options := reporter.RunOptions{HealthProbeBindAddress: *probes, RenewToken: *renew}
		return runAndLog(o.Logger, "reporter", func() error { return r.Run(cmd.Context(), config, options) }, "node", o.Node)
	}
	return cmd
}

// localAPIServerConfig validates the address of the local API server and returns its configuration.
func localAPIServerConfig(config *rest.Config, address string) (*rest.Config, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || port == "" {
		return nil, cli.UsageError("--api-server-metrics must be HOST:PORT; enclose an IPv6 address in brackets")
	}
	local, err := reporter.NewAPIServerConfig(config, host, port)
	return local, runtimeError(err)
}
