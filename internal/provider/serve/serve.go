// Package serve wires up the provider daemon for the serve command. It creates the components from
// the configuration, and starts and stops them in the order that docs/design/kms-service.md
// specifies.
//
// The daemon maintains these invariants:
//
//   - The KMS socket is bound only after the initial probes succeed, unless server.bindSocket is
//     atStart.
//   - Credentials are read only after the process is made non-dumpable.
//   - No component outlives Run.
package serve

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"time"

	"google.golang.org/grpc"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/provider/observe"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/version"
)

// drainTimeout is the time that in-flight requests have to finish during shutdown.
const drainTimeout = 5 * time.Second

// Options holds the command-line settings and process dependencies for Run.
type Options struct {
	// ConfigPath is the path of the configuration file.
	ConfigPath string
	// Dev allows plain HTTP to an OpenBao server on a loopback address.
	Dev bool
	// Getenv looks up the environment variables that override the configuration.
	Getenv func(string) string
	// Build describes the running binary.
	Build version.Info
	// Logs receives the log output. It must not be shared with another call to Run.
	Logs *observe.Queue
}

// provider holds the state that the components of one Run share.
type provider struct {
	opts      Options
	config    *config.Config
	log       *slog.Logger
	current   status.Current
	metrics   *observe.Metrics
	startTime time.Time
}

// Run runs the provider until ctx is canceled, and then returns nil. It returns a *config.Error if
// the configuration is invalid. Any other error is a runtime failure, with a one-line message that
// gives the failing layer and the remedy.
func Run(ctx context.Context, o Options) error {
	// One processor handles thousands of requests per second. With more, the scheduler wastes CPU
	// moving requests and background work between threads.
	runtime.GOMAXPROCS(1)
	opts := []config.Option{config.Getenv(o.Getenv)}
	if o.Dev {
		opts = append(opts, config.AllowPlainHTTP)
	}
	c, err := config.Load(o.ConfigPath, opts...)
	if err != nil {
		return err
	}
	p := &provider{opts: o, config: c, log: observe.NewLogger(o.Logs, c.Logging.Level, c.Logging.Format), startTime: time.Now()}
	p.metrics = observe.NewMetrics(o.Build, &p.current)
	o.Logs.WatchDropped(p.metrics.LogLineDropped, func(lines int64) { p.log.Error("log.dropped", slog.Int64("lines", lines)) })
	p.logStart()
	p.logMigrationWarning()
	err = p.run(ctx)
	if configErr, ok := errors.AsType[*config.Error](err); ok {
		configErr.File = o.ConfigPath
	}
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		err = nil // canceled during startup
	}
	p.logShutdown(err)
	return err
}

// run starts the components, serves requests, and stops the components in reverse order.
func (p *provider) run(ctx context.Context) error {
	gid, err := p.config.Server.SocketGroup.GID("server.socketGroup")
	if err != nil {
		return err
	}
	stopWatching := p.watchCredentials(ctx)
	defer stopWatching()
	for _, e := range p.auxiliaryEndpoints() {
		p.startEndpoint(e, nil)
		defer e.close()
	}

	state, closeState, err := p.openState()
	if err != nil {
		return err
	}
	defer func() { _ = closeState() }()

	client, err := p.newOpenBaoClient()
	if err != nil {
		return err
	}
	defer client.Close()

	if !p.config.State.InMemory() {
		state = p.newCanaryStore(state, client.Transit)
	}
	watcher := p.newWatcher(client, state)
	correlation := p.startCorrelation()
	defer correlation.Close()
	server := kms.NewServer(p.newService(client, watcher, correlation))
	socket := &endpoint{
		name: "kms",
		open: func() (net.Listener, error) {
			return p.listenUnix(p.config.Server.SocketPath, p.config.Server.SocketMode, gid)
		},
		serve:    func(l net.Listener) error { return server.Serve(kms.LimitListener(l)) },
		shutdown: func() { drainServer(server) },
	}
	defer socket.close()

	b := p.config.Bootstrap
	grace := time.Duration(b.GraceTimeout)
	if p.config.Server.BindSocket == config.AtStart {
		// Retry indefinitely instead of exiting. The supervisor backs off after each restart, and
		// the API server backs off while the socket is missing.
		grace = 0
		if err := p.ensureKMSSocket(socket); err != nil {
			return err
		}
	}
	if err := watcher.Start(ctx, grace, time.Duration(b.RetryInterval), func() error { return p.ensureKMSSocket(socket) }); err != nil {
		return err
	}
	// Once ctx is canceled, no new state is persisted, even for requests that are still draining.
	watcher.MarkServing(ctx)
	p.log.Info("serve.ready", "socket", p.config.Server.SocketPath)
	watcher.Run(ctx)
	return nil
}

// openState locks and returns the registry store, or returns an in-memory store if so configured.
func (p *provider) openState() (_ stateStore, unlock func() error, err error) {
	if p.config.State.InMemory() {
		return store.Memory{}, func() error { return nil }, nil
	}
	if p.config.Server.BindSocket == config.AtStart {
		s, err := store.OpenDeferred(p.config.State.Path)
		if err != nil {
			return nil, nil, err
		}
		return s, s.Close, nil
	}
	s, err := store.Open(p.config.State.Path)
	if err != nil {
		return nil, nil, err
	}
	return s, s.Close, nil
}

// ensureKMSSocket starts the KMS endpoint unless it is already running. A failure is returned
// instead of retried, because the provider is useless without the socket.
func (p *provider) ensureKMSSocket(socket *endpoint) error {
	if socket.done != nil {
		return nil
	}
	l, err := socket.open()
	if err != nil {
		return err
	}
	p.current.Usage.Start(time.Now())
	p.startEndpoint(socket, l)
	return nil
}

// drainServer stops accepting connections and waits up to drainTimeout for in-flight requests.
func drainServer(server *grpc.Server) {
	stop := time.AfterFunc(drainTimeout, server.Stop)
	defer stop.Stop()
	server.GracefulStop()
}
