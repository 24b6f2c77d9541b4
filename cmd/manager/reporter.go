package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/process"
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
		scheme := runtime.NewScheme()
		if err := errors.Join(v1alpha1.AddToScheme(scheme), authenticationv1.AddToScheme(scheme), corev1.AddToScheme(scheme)); err != nil {
			return err
		}
		apiClient, err := client.New(config, client.Options{Scheme: scheme})
		if err != nil {
			return runtimeError(fmt.Errorf("creating the Kubernetes client: %w", err))
		}
		logger := logs.setUpLogger(a.stderr)
		o.Client, o.Logger = apiClient, logger
		r, err := reporter.New(o)
		if err != nil {
			return cli.Exit(cli.ExitUsage, err)
		}
		// The manager provides health probes and graceful shutdown. Its cache is not used.
		m, err := process.NewManager(config, process.Options{HealthProbeBindAddress: *probes, Logger: logger}, process.Component{Scheme: scheme})
		if err != nil {
			return runtimeError(err)
		}
		readyCheck := func(*http.Request) error { return r.Ready() }
		err = errors.Join(m.Add(r), m.AddReadyzCheck("report", readyCheck))
		if *renew {
			err = errors.Join(err, m.Add(&reporter.TokenRenewer{File: config.BearerTokenFile, Client: apiClient, Logger: logger}))
		}
		if err != nil {
			return runtimeError(fmt.Errorf("setting up the node reporter: %w", err))
		}
		return runAndLog(logger, "reporter", func() error { return m.Start(cmd.Context()) }, "node", o.Node)
	}
	return cmd
}

// localAPIServerConfig returns a copy of config that connects to address. The certificate is still
// verified against the original server name, so it need not include address, and the token is sent
// only to an API server of the same cluster.
func localAPIServerConfig(config *rest.Config, address string) (*rest.Config, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || port == "" {
		return nil, cli.UsageError("--api-server-metrics must be HOST:PORT; enclose an IPv6 address in brackets")
	}
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, runtimeError(fmt.Errorf("reading the API server's URL: %w", err))
	}
	local := rest.CopyConfig(config)
	local.Host = "https://" + net.JoinHostPort(host, port)
	local.ServerName = cmp.Or(config.ServerName, server.Hostname())
	local.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil } // never proxy a node-local connection
	return local, nil
}
