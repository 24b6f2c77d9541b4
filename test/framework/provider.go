package framework

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/baokms/baokms/internal/provider/kms"
)

// ProviderOptions configures StartProvider. Files is required.
type ProviderOptions struct {
	// Binary is the path of bao-kms-provider and defaults to the result of FindBinaries.
	Binary string
	// Files is the result of WriteProviderConfig.
	Files ProviderFiles
	// Args are added after `serve --config FILE`.
	Args []string
	// CommandLine, if set, replaces all arguments, including `serve --config FILE`.
	CommandLine []string
	// Env is added to the environment, as NAME=value.
	Env []string
	// NoWait skips waiting for startup to complete.
	NoWait bool
}

// Provider is a running bao-kms-provider.
type Provider struct {
	*Process
	Files   ProviderFiles
	options ProviderOptions
}

// StartProvider runs `bao-kms-provider serve` and waits until startup completes. It returns an
// *ExitedError if the provider exits first.
func StartProvider(ctx context.Context, o ProviderOptions) (*Provider, error) {
	if o.Binary == "" {
		bins, err := FindBinaries()
		if err != nil {
			return nil, err
		}
		o.Binary = bins.Provider
	}
	p := &Provider{Files: o.Files, options: o}
	return p, p.Start(ctx)
}

// Start starts a stopped provider with the same files and waits like StartProvider.
func (p *Provider) Start(ctx context.Context) error {
	args := p.options.CommandLine
	if args == nil {
		args = append([]string{"serve", "--config", p.Files.Config}, p.options.Args...)
	}
	proc, err := startProcess(command{name: "bao-kms-provider", path: p.options.Binary, env: p.options.Env, logFile: p.Files.Log, args: args})
	if err != nil {
		return err
	}
	p.Process = proc
	if p.options.NoWait {
		return nil
	}
	err = p.WaitServing(ctx)
	if err != nil {
		proc.Kill()
	}
	return err
}

// Binary returns the path of the provider binary.
func (p *Provider) Binary() string { return p.options.Binary }

// Restart stops the provider if it is running and starts it again.
func (p *Provider) Restart(ctx context.Context) error {
	if err := p.Stop(); err != nil {
		return err
	}
	return p.Start(ctx)
}

// Readiness is the response body of the provider's /ready endpoint.
type Readiness struct {
	Status              string   `json:"status"`
	Healthz             string   `json:"healthz"`
	RotationState       string   `json:"rotation_state"`
	Reasons             []string `json:"reasons"`
	MetadataErrorClass  string   `json:"metadata_error_class"`
	PersistenceDegraded bool     `json:"persistence_degraded"`
}

// Readiness requests /ready and decodes the response.
func (p *Provider) Readiness(ctx context.Context) (r Readiness, err error) {
	_, body, err := Get(ctx, "http://"+p.Files.HealthAddress+"/ready")
	if err != nil {
		return r, err
	}
	return r, json.Unmarshal([]byte(body), &r)
}

// Ready returns an error unless the provider reports that it is ready.
func (p *Provider) Ready(ctx context.Context) error {
	r, err := p.Readiness(ctx)
	if err == nil && r.Status != "ready" {
		err = fmt.Errorf("provider is not ready: reasons %q, error class %q", r.Reasons, r.MetadataErrorClass)
	}
	return err
}

// Metrics returns the provider's metrics in the Prometheus text format.
func (p *Provider) Metrics(ctx context.Context) (string, error) {
	_, text, err := Get(ctx, "http://"+p.Files.MetricsAddress+"/metrics")
	return text, err
}

// WaitServing waits until the provider answers the Status RPC and has completed its startup, whether
// it is healthy or not. It returns an *ExitedError if the provider exits first.
func (p *Provider) WaitServing(ctx context.Context) error {
	return waitUntil(ctx, p.Process, "the provider has started", func(ctx context.Context) error {
		// Use a new client for each attempt to avoid gRPC's reconnect backoff.
		client, err := kms.NewClient(p.Files.Socket)
		if err != nil {
			return err
		}
		defer func() { _ = client.Close() }()
		response, err := client.Status(ctx)
		// A failure has the same reason during and after startup.
		if err == nil && response.Healthz != "ok" && !strings.Contains(p.Logs(), "serve.ready") {
			err = fmt.Errorf("the provider is still starting and reports %s", response.Healthz)
		}
		return err
	})
}
