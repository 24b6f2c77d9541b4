package rewrite

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/probe"
	"github.com/baokms/baokms/internal/health"
)

// healthTTL is the maximum age of the health check that permits a patch.
const healthTTL = time.Second

// ErrUnhealthy means that a rewrite did not start or stopped, because one of health.RewriteChecks
// fails. An API server keeps writing with its cached key for minutes after OpenBao has lost that key,
// and can read those objects back until it restarts.
var ErrUnhealthy = errors.New("the key that the API server writes with may be unavailable")

// ErrConfigurationsDiffer means that the API servers have not loaded the same EncryptionConfiguration.
var ErrConfigurationsDiffer = errors.New("another API server may be unable to read the rewritten objects")

// healthGate holds the state of the health checks.
type healthGate struct {
	// mu guards the fields below. It is held during a check, so that no worker patches meanwhile.
	mu            sync.Mutex
	cluster       *probe.Cluster // nil if the next check must discover the API servers
	readProviders func(context.Context) []health.Node
	passedAt      time.Time
	// isEvaluated is false if the last check could not read any readiness.
	isEvaluated bool
}

// RequireProviders adds the nodes that read returns to every later health check. read is called about
// once a second, and never concurrently.
func (r *Rewriter) RequireProviders(read func(context.Context) []health.Node) {
	r.gate.readProviders = read
}

// CheckHealth returns ErrUnhealthy if one of health.RewriteChecks fails now on a reachable API server
// or a required provider. It waits for an unavailable API server.
func (r *Rewriter) CheckHealth(ctx context.Context) error {
	r.gate.passedAt = time.Time{}
	return r.callWithRetry(ctx, func() error { return r.checkHealthIfDue(ctx) })
}

// checkHealthIfDue repeats the check if its last pass is older than healthTTL. It also fails if the API
// server is unavailable. Workers call it concurrently.
func (r *Rewriter) checkHealthIfDue(ctx context.Context) (err error) {
	g := &r.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.passedAt) < healthTTL {
		return nil
	}
	if g.cluster == nil {
		if g.cluster, err = probe.Discover(ctx, r.server.Config); err != nil {
			return err
		}
	}
	nodes, readErr := g.cluster.ReadReadiness(ctx)
	if g.readProviders != nil {
		nodes = append(nodes, g.readProviders(ctx)...)
	}
	assessment := health.Assess(health.Facts{Nodes: nodes}).Only(health.RewriteChecks...)
	g.isEvaluated = assessment.Only(health.CheckAPIServerKMS).Result() != report.Unknown
	hasWritten := r.countWritten() > 0
	switch {
	case assessment.Result() == report.Fail && !r.isDecrypting(ctx):
		check := assessment.Findings[0].AsCheck(health.TransitKey{})
		return fmt.Errorf("%w: %s; %s", ErrUnhealthy, check.Message, check.NextStep)
	case readErr != nil && !probe.IsDenied(readErr):
		g.cluster = nil // the API servers may change while this one is unavailable
		return readErr
	case assessment.Result() != report.Fail || hasWritten: // only a write shows that isDecrypting was right
		g.passedAt = time.Now()
	}
	return nil
}

// checkConfigurationsAgree returns ErrConfigurationsDiffer if two reachable API servers differ. It must
// follow a passed CheckHealth. It does not stop a rescue, during which no API server may restart.
func (r *Rewriter) checkConfigurationsAgree(ctx context.Context) error {
	var facts health.Facts
	for _, o := range r.gate.cluster.Scrape(ctx) {
		facts.Nodes = append(facts.Nodes, o.Node)
	}
	assessment := health.Assess(facts)
	finding, differ := assessment.Find(health.ReasonConfigurationsDiffer)
	if isRescue := assessment.Only(health.RewriteChecks...).Result() == report.Fail && r.isDecrypting(ctx); !differ || isRescue {
		return ctx.Err()
	}
	return fmt.Errorf("%w: %s; %s", ErrConfigurationsDiffer, finding.Message(), finding.NextStep())
}

// isDecrypting reports whether the user accepts plaintext, and the API server has not written with a
// KMS v2 provider since it loaded its configuration. Such a rewrite needs no key for its writes, and
// rescues the objects whose key only the API server still has.
func (r *Rewriter) isDecrypting(ctx context.Context) bool {
	if !r.options.AllowPlaintext {
		return false
	}
	snapshot, err := r.server.ReadMetrics(ctx)
	return err == nil && !snapshot.HasKMSWrites()
}

func (r *Rewriter) countWritten() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.written
}

// explainUnhealthy adds to ErrUnhealthy what the rewrite has stored. No patches may be in flight.
func (r *Rewriter) explainUnhealthy(err error) error {
	switch {
	case !errors.Is(err, ErrUnhealthy):
		return err
	case r.written == 0:
		return fmt.Errorf("%w\nNo object was rewritten. Run the command again after the repair", err)
	}
	return fmt.Errorf("%w\nThis command has rewritten %s with that key. If OpenBao was restored or has lost the key, "+
		"do not restart an API server, and follow docs/lost-key-version.md. Otherwise, run the command again after the repair",
		err, formatObjectCount(r.written))
}
