package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/cli/clitest"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan"
	"github.com/baokms/baokms/internal/process"
	"github.com/baokms/baokms/internal/provider/config"
)

// commandResult is the result of running a command line.
type commandResult struct {
	code           int
	stdout, stderr string
	options        *kmsrotationplan.Options // nil unless the controller was started
	host           string
}

// execute runs a command line without a default kubeconfig. The controller is replaced by a stub
// that returns controllerErr.
func execute(t *testing.T, controllerErr error, args ...string) commandResult {
	t.Helper()
	var o commandResult
	var stdout, stderr bytes.Buffer
	a := &app{stdout: &stdout, stderr: &stderr, getenv: func(string) string { return "" },
		runController: func(_ context.Context, c *rest.Config, p kmsrotationplan.Options) error {
			o.options, o.host = &p, c.Host
			return controllerErr
		}}
	t.Setenv("KUBECONFIG", filepath.Join(t.TempDir(), "none"))
	o.code = a.run(t.Context(), args)
	o.stdout, o.stderr = stdout.String(), stderr.String()
	return o
}

// writeKubeconfig returns the path of a kubeconfig for server with the namespace "keys".
func writeKubeconfig(t *testing.T, server string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	text := fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: c, clusters: [{name: c, cluster: {server: %q}}],
users: [{name: u, user: {}}], contexts: [{name: c, context: {cluster: c, user: u, namespace: keys}}]}`, server)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestExitCodes(t *testing.T) {
	config := writeKubeconfig(t, "https://127.0.0.1:1")
	cases := []struct {
		name          string
		args          []string
		controllerErr error
		code          int
		stderr        string
	}{
		{"invalid log level", []string{"run", "--log-level", "loud"}, nil, cli.ExitUsage, "debug"},
		{"zero lease duration", []string{"run", "--leader-elect-lease-duration", "0s"}, nil, cli.ExitUsage, "(0s)"},
		{"missing kubeconfig", []string{"run", "--kubeconfig", "/does/not/exist"}, nil, cli.ExitRuntime, "--kubeconfig"},
		{"controller fails", []string{"run", "--kubeconfig", config}, errors.New("leader election lost"),
			cli.ExitRuntime, "bao-kms-manager: leader election lost"},
		{"clean shutdown", []string{"run", "--kubeconfig", config}, nil, cli.ExitOK, "manager.shutdown"},
		{"missing resource", []string{"rewrite"}, nil, cli.ExitUsage, "requires at least 1 arg(s)"},
		{"rewrite with unreachable server", []string{"rewrite", "secrets", "--kubeconfig", config}, nil, cli.ExitRuntime, "127.0.0.1:1"},
		{"missing node name", []string{"node-reporter", "--report-socket", "/s"}, nil, cli.ExitUsage, "$NODE_NAME"},
		{"missing socket", []string{"node-reporter", "--node-name", "n"}, nil, cli.ExitUsage, "--report-socket"},
		{"relative socket path", []string{"node-reporter", "--node-name", "n", "--report-socket", "s", "--kubeconfig", config},
			nil, cli.ExitUsage, "server.reportSocketPath"},
		{"IPv6 address without brackets",
			[]string{"node-reporter", "--node-name", "n", "--report-socket", "/s", "--kubeconfig",
				config, "--api-server-metrics", "fd00::1:6443"},
			nil, cli.ExitUsage, "HOST:PORT"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			o := execute(t, c.controllerErr, c.args...)
			if o.code != c.code || !strings.Contains(o.stderr, c.stderr) {
				t.Errorf("exit code = %d, want %d; stderr = %q, want it to contain %q", o.code, c.code, o.stderr, c.stderr)
			}
			if hint := strings.Contains(o.stderr, "--help"); hint != (c.code == cli.ExitUsage) {
				t.Errorf("--help hint present = %t, want it for usage errors only", hint)
			}
			if o.stdout != "" {
				t.Errorf("stdout = %q, want it to be empty", o.stdout)
			}
		})
	}
}

// The manager's commands may run on a control-plane node next to the provider.
func TestDefaultPortsDoNotConflictWithProvider(t *testing.T) {
	provider := config.Default().Server
	addresses := 0
	for _, cmd := range (&app{getenv: func(string) string { return "" }}).rootCommand().Commands() {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			_, port, err := net.SplitHostPort(f.DefValue)
			if err != nil {
				return
			}
			addresses++
			for _, address := range []string{provider.MetricsAddress, provider.HealthAddress} {
				if strings.HasSuffix(address, ":"+port) {
					t.Errorf("%s --%s defaults to %s, which conflicts with a provider default", cmd.Name(), f.Name, f.DefValue)
				}
			}
		})
	}
	if addresses < 3 {
		t.Errorf("checked %d addresses, want at least 3", addresses)
	}
}

func TestRunFlagsMapToOptions(t *testing.T) {
	config := writeKubeconfig(t, "https://api.example:6443")
	defaults := execute(t, nil, "run", "--kubeconfig", config)
	if defaults.code != cli.ExitOK {
		t.Fatal(defaults.stderr)
	}
	defaults.options.Logger = nil
	if want := (kmsrotationplan.Options{Options: process.Options{LeaseNamespace: "keys", HealthProbeBindAddress: ":8083", MetricsBindAddress: ":8443", Concurrency: 4,
		LeaseDuration: 15 * time.Second, RenewDeadline: 10 * time.Second, RetryPeriod: 2 * time.Second}}); *defaults.options != want {
		t.Errorf("default options = %+v, want %+v", *defaults.options, want)
	}
	if defaults.host != "https://api.example:6443" {
		t.Errorf("host = %s, want the server from the kubeconfig", defaults.host)
	}
	noNamespace := writeKubeconfig(t, "https://api.example:6443")
	if doc, err := os.ReadFile(noNamespace); err != nil ||
		os.WriteFile(noNamespace, bytes.Replace(doc, []byte(", namespace: keys"), nil, 1), 0o600) != nil {
		t.Fatal(err)
	}
	// Managers exclude each other only if they use the same Lease.
	if got := execute(t, nil, "run", "--kubeconfig", noNamespace); got.options == nil || got.options.LeaseNamespace != "baokms-system" {
		t.Errorf("kubeconfig without a namespace: got %+v, want the Lease in baokms-system", got)
	}
	custom := execute(t, nil, "run", "--kubeconfig", config, "--leader-elect=false", "--leader-elect-namespace", "other",
		"--leader-elect-lease-duration", "8s", "--leader-elect-renew-deadline", "6s", "--leader-elect-retry-period", "1s",
		"--health-probe-bind-address", "0", "--metrics-bind-address", "127.0.0.1:8080", "--metrics-plain", "--metrics-cert-dir", "/certs",
		"--concurrency", "9", "--any-settle-time", "--log-format", "text", "--log-level", "warn")
	if custom.code != cli.ExitOK {
		t.Fatal(custom.stderr)
	}
	custom.options.Logger = nil
	want := kmsrotationplan.Options{AllowShortSettleTime: true, Options: process.Options{
		DisableLeaderElection: true, LeaseNamespace: "other",
		LeaseDuration: 8 * time.Second, RenewDeadline: 6 * time.Second, RetryPeriod: time.Second,
		HealthProbeBindAddress: "0", MetricsBindAddress: "127.0.0.1:8080", PlainMetrics: true, MetricsCertDir: "/certs", Concurrency: 9,
	}}
	if *custom.options != want {
		t.Errorf("custom options = %+v, want %+v", *custom.options, want)
	}
	if custom.stderr != "" {
		t.Errorf("logged %q at level warn, want nothing", custom.stderr)
	}
}

func TestLogUsesProviderFieldNames(t *testing.T) {
	o := execute(t, nil, "run", "--kubeconfig", writeKubeconfig(t, "https://127.0.0.1:1"))
	first, _, _ := strings.Cut(o.stderr, "\n")
	var line map[string]any
	if err := json.Unmarshal([]byte(first), &line); err != nil {
		t.Fatalf("invalid JSON (%v): %q", err, first)
	}
	if line["message"] != "manager.start" || line["level"] != "INFO" || line["ts"] == nil || line["lease_namespace"] != "keys" {
		t.Errorf("unexpected log line: %v", line)
	}
}

func TestVersion(t *testing.T) {
	got := execute(t, nil, "version", "--output", "json")
	if want := `"apiVersion": "manager.kms.baokms.io/v1alpha1"`; got.code != cli.ExitOK || !strings.Contains(got.stdout, want) {
		t.Errorf("exit code %d, want success and %s in the output: %s", got.code, want, got.stdout)
	}
}

// Every command has help that fits in 80 columns, and valid examples.
func TestHelp(t *testing.T) {
	clitest.CheckHelp(t, func(stdout *bytes.Buffer) *cobra.Command {
		return (&app{stdout: stdout, stderr: io.Discard, getenv: func(string) string { return "" }}).rootCommand()
	})
}
