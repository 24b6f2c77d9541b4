package reporter

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/process"
)

// NewClient returns a client for Options.Client. It sends no requests.
func NewClient(config *rest.Config) (client.Client, error) {
	scheme := runtime.NewScheme()
	if err := errors.Join(v1alpha1.AddToScheme(scheme), authenticationv1.AddToScheme(scheme), corev1.AddToScheme(scheme)); err != nil {
		return nil, err
	}
	c, err := client.New(config, client.Options{Scheme: scheme})
	if err != nil {
		return nil, fmt.Errorf("creating the Kubernetes client: %w", err)
	}
	return c, nil
}

// RunOptions configures the process around a Reporter.
type RunOptions struct {
	// HealthProbeBindAddress is the address of /healthz and /readyz. Empty or "0" disables them.
	HealthProbeBindAddress string
	// RenewToken runs a TokenRenewer for the client configuration's BearerTokenFile.
	RenewToken bool
}

// Run runs Start and the health probes until ctx is canceled. config is the configuration of
// Options.Client.
func (r *Reporter) Run(ctx context.Context, config *rest.Config, o RunOptions) error {
	c, logger := r.options.Client, r.options.Logger
	// The manager provides health probes and graceful shutdown. Its cache is not used.
	m, err := process.NewManager(config, process.Options{HealthProbeBindAddress: o.HealthProbeBindAddress, Logger: logger},
		process.Component{Scheme: c.Scheme()})
	if err != nil {
		return err
	}
	err = errors.Join(m.Add(r), m.AddReadyzCheck("report", func(*http.Request) error { return r.Ready() }))
	if o.RenewToken {
		err = errors.Join(err, m.Add(&TokenRenewer{File: config.BearerTokenFile, Client: c, Logger: logger}))
	}
	if err != nil {
		return fmt.Errorf("setting up the node reporter: %w", err)
	}
	return m.Start(ctx)
}
