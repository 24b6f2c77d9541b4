package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/health"
)

// peerTimeout limits the wait for other nodes, whose faults this run cannot repair.
const peerTimeout = 30 * time.Second

// verifyHealth returns a refusal unless the assessment is positive. It waits for that, because the
// provider and the API servers need a moment to recover after a repair. If only other nodes are
// unhealthy, it returns a peerError instead, so that a playbook continues to those nodes.
func (i *installer) verifyHealth(ctx context.Context, o observation) error {
	checks, err := i.readStartupChecks(ctx)
	if err = cmp.Or(err, i.refuseStartupFailures(checks)); err != nil {
		return fmt.Errorf("the installation is not healthy: %w", err)
	}
	start, isWaiting := time.Now(), false
	var fault error
	err = i.waitFor(ctx, func() error {
		fault = i.checkHealth(ctx, checks, o)
		if _, isPeer := errors.AsType[peerError](fault); fault == nil || isPeer && !i.Wait && time.Since(start) > peerTimeout {
			return nil
		}
		if !isWaiting {
			isWaiting = true
			i.Log(fmt.Sprintf("Wait up to %s for the cluster to become healthy: %v", i.Timeout, fault))
		}
		return fault
	})
	if peer, isPeer := errors.AsType[peerError](fault); isPeer && ctx.Err() == nil {
		return peerError{error: fmt.Errorf("this node is healthy, but %w", peer.error), names: peer.names}
	}
	if err != nil {
		return fmt.Errorf("the installation is not healthy: %w", err)
	}
	return nil
}

// checkHealth returns a refusal for the most severe finding on this node, or else a peerError for that
// on another node. Warnings are not faults.
func (i *installer) checkHealth(ctx context.Context, startup []report.Check, o observation) error {
	facts, peerErr := i.observeHealth(ctx, startup, o)
	if _, isPeer := errors.AsType[peerError](peerErr); peerErr != nil && !isPeer {
		return peerErr
	}
	for _, finding := range health.Assess(facts).Findings {
		check := finding.AsCheck(health.TransitKey{})
		fault := refuse("%s; %s", check.Message, check.NextStep)
		switch {
		case finding.Result == report.Warn:
		case len(finding.Nodes) > 0 && !slices.Contains(finding.Nodes, i.result.Node):
			if peerErr == nil {
				peerErr = peerError{error: fault, names: finding.Nodes}
			}
		case finding.Result == report.Unknown:
			return refuse("%w: %w", ErrVerdictUnknown, fault)
		default:
			return fault
		}
	}
	if facts.Nodes[0].Provider == nil {
		results, err := i.decryptSeeds(ctx, o.data)
		return cmp.Or(err, results.checkDecrypted(), peerErr)
	}
	return peerErr
}

// observeHealth returns the facts about this node and, unless it has no API server yet, about the cluster.
// If another API server does not answer, it returns the remaining facts and a peerError.
func (i *installer) observeHealth(ctx context.Context, startup []report.Check, o observation) (facts health.Facts, peerErr error) {
	node := health.Node{Name: i.result.Node, Startup: &health.Startup{Checks: startup}, Provider: i.readProvider(ctx)}
	if i.local == nil {
		if node.Provider != nil {
			node.Provider.IsUnused = false // the API server has yet to start
		}
		return health.Facts{Nodes: []health.Node{node}}, nil
	}
	local := i.local.Observe(ctx)
	if local.Err != nil {
		return facts, local.Err
	}
	local.Startup, local.Provider = node.Startup, node.Provider
	facts = health.Facts{Nodes: []health.Node{local.Node}, ConfigurationHash: i.spec.final.config.Hash(), Data: o.data.describe()}
	peers, err := i.connectPeers(ctx, i.local.Server)
	if err != nil {
		return facts, err
	}
	for _, peer := range peers {
		observed := peer.Observe(ctx)
		switch {
		case observed.Err != nil:
			peerErr = newUnreachableError(peer.Name, observed.Err)
		case observed.Metrics.ConfigurationHash != facts.ConfigurationHash && o.cluster.hasLoaded(peer.Name, observed.Metrics.ConfigurationHash):
			observed.Metrics = nil // the planner found the file compatible, and the next run on that node checks its metrics
		}
		facts.Nodes = append(facts.Nodes, observed.Node)
	}
	return facts, peerErr
}

// readProvider returns the facts in the provider's report. If the report socket is disabled or does not
// answer, it returns nil. The API server's KMS health check and decryptSeeds then show whether the provider works.
func (i *installer) readProvider(ctx context.Context) *health.Provider {
	path := i.spec.readInstalledConfig().Server.ReportSocketPath
	if path == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, document, err := report.Get(ctx, path, "/v1/report")
	if err != nil {
		return nil
	}
	r, err := report.Decode[report.NodeReport](document)
	if err != nil {
		return nil
	}
	return health.NewProvider(r)
}
