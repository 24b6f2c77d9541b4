package reporter

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Defaults from docs/design/manager.md.
const (
	// DefaultInterval is the default for Options.Interval.
	DefaultInterval = 30 * time.Second
	// DefaultHeartbeat is the default for Options.Heartbeat.
	DefaultHeartbeat = 2 * time.Minute
)

// maxSocketPathBytes is the maximum length of a Unix socket path.
const maxSocketPathBytes = 107

// Options configures a Reporter.
type Options struct {
	// Node is the node name, which becomes part of the KMSNodeReport's name. Required.
	Node string
	// Socket is the absolute path of the provider's report socket,
	// server.reportSocketPath. Required; it need not exist yet.
	Socket string
	// Client reads and writes the KMSNodeReport. It must be uncached, and its
	// scheme must include api/v1alpha1 and authentication/v1. Required.
	Client client.Client
	// APIServer configures access to the API server on this node. Nil disables scraping.
	APIServer *rest.Config
	// Interval is the maximum time between polls of the socket. Jitter shortens it by up to 20% to
	// spread the load from many reporters.
	Interval time.Duration
	// Heartbeat is the maximum time between writes of an unchanged report. Jitter shortens it by up
	// to 10%. It must be at least Interval, and shorter than a plan's reportMaxAge.
	Heartbeat time.Duration
	// Logger is required.
	Logger *slog.Logger
}

func (o Options) validate() error {
	var errs []error
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf("node reporter: "+format, args...)) }
	if problems := validation.IsDNS1123Subdomain(o.Node); len(problems) > 0 {
		addError("invalid node name: %s; use the name of the Node object", strings.Join(problems, "; "))
	}
	if limit := validation.DNS1123SubdomainMaxLength - validation.DNS1123LabelMaxLength - 1; len(o.Node) > limit {
		addError("the node name is longer than %d characters and does not fit in a report name", limit)
	}
	switch {
	case !filepath.IsAbs(o.Socket):
		addError("the report socket path is not absolute; use the path at which this process can reach server.reportSocketPath")
	case len(o.Socket) > maxSocketPathBytes:
		addError("the report socket path exceeds the Unix socket limit of %d bytes; mount its directory at a shorter path", maxSocketPathBytes)
	}
	if o.Interval <= 0 || o.Heartbeat < o.Interval {
		addError("the interval (%s) must be positive and no longer than the heartbeat (%s)", o.Interval, o.Heartbeat)
	}
	return errors.Join(errs...)
}
