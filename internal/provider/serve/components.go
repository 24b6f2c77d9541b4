package serve

import (
	"context"
	"log/slog"
	"time"

	"github.com/baokms/baokms/internal/provider/backend"
	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/provider/observe"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/watch"
)

// newOpenBaoClient creates the client and registers its metrics. It sends no requests.
func (p *provider) newOpenBaoClient() (*backend.Backend, error) {
	client, err := backend.Open(p.config, backend.Options{
		RequestIDs: p.config.Logging.LogOpenBaoRequestIDs && p.log.Enabled(context.Background(), slog.LevelDebug),
		Requests:   requestObserver{p.metrics.OpenBao(), p.log},
		Auth:       p.metrics,
		Logger:     p.log,
	})
	if err != nil {
		return nil, err
	}
	// The TTL is unknown before the first login, and zero after a token is lost.
	tokenTTL := func() (remaining time.Duration, known bool) {
		remaining = client.Session.Remaining()
		return remaining, remaining > 0 || !p.current.Load().Facts().Metadata.ValidatedAt.IsZero()
	}
	p.metrics.WatchAuth(client.Login.Method(), tokenTTL)
	p.metrics.WatchBreaker(client.Conn.BreakerState)
	p.metrics.WatchQuarantine(func() int { return len(client.Transit.Quarantined()) })
	return client, nil
}

func (p *provider) newWatcher(client *backend.Backend, s watch.Store) *watch.Watcher {
	c := p.config
	return watch.New(watch.Options{
		Transit:            client.Transit,
		Store:              s,
		Current:            &p.current,
		Scope:              c.Scope(),
		Fingerprint:        c.Fingerprint(),
		Pin:                c.Pin(),
		Rules:              c.Rules(),
		ActivationDelay:    time.Duration(c.Rotation.ActivationDelay),
		RequireState:       c.Bootstrap.RequireState,
		AllowExportableKey: c.Migration.AllowExportableKey,
		OtherScope:         c.OtherScope(),
		Clock: func(ctx context.Context) time.Time {
			h, _ := client.Conn.Health(ctx) // on error, the zero time means unknown
			return h.Date
		},
		ClusterID:         client.Conn.ClusterID,
		ProbeInterval:     time.Duration(c.Status.ProbeInterval),
		DeepProbeInterval: time.Duration(c.Status.DeepProbeInterval),
		MaxStaleness:      time.Duration(c.Status.StatusMaxStaleness),
		DiscoveryTimeout:  time.Duration(c.OpenBao.Timeout),
		Logger:            p.log,
		Observer:          p.metrics,
	})
}

// startCorrelation starts debug correlation. It returns nil if the feature is disabled.
func (p *provider) startCorrelation() *observe.Correlation {
	d := p.config.Logging.DebugCorrelation
	if !d.Enabled {
		return nil
	}
	return observe.NewCorrelation(p.log, d.IncidentID, time.Duration(d.TTL), openbao.WithTrace)
}

func (p *provider) newService(client *backend.Backend, w *watch.Watcher, correlation *observe.Correlation) *kms.Service {
	s := p.config.Server
	return kms.New(kms.Options{
		Correlate:     correlation.Correlate,
		Current:       &p.current,
		Transit:       client.Transit,
		Discoverer:    w,
		Observer:      p.metrics.KMS(),
		Log:           p.log,
		Limits:        kms.ConcurrencyLimits{Status: s.MaxConcurrentStatus, Encrypt: s.MaxConcurrentEncrypt, Decrypt: s.MaxConcurrentDecrypt},
		PluginVersion: p.opts.Build.Version,
	})
}
