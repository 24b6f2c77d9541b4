package doctor

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
)

// buildRotationReport adds the rotation state and the predicted events to the key report.
func (e *checkEnv) buildRotationReport(ctx context.Context, checks []report.Check) *output.Report {
	r := e.buildKeyReport(checks)
	o := e.buildForecast(ctx, checks)
	r.Rotation = e.rotationSection(o)
	if o.providerState == providerStopped && e.hasMetadata() && (e.simulated || o.simulation.candidate != nil) {
		r.Next = append(r.Next,
			output.Step{Text: "Start the provider, unless its log shows that it is already starting; the upcoming events require it"})
	}
	return r
}

// rotationSection describes the node's rotation state. Without key metadata, it still includes the
// local versions but reports the state as unknown.
func (e *checkEnv) rotationSection(o forecast) *output.Rotation {
	section := &output.Rotation{State: report.RotationUnknown, Upcoming: e.predictEvents(o)}
	r := e.savedRegistry()
	if served := e.servedEntry(); r == nil && served != nil { // The provider keeps its state in memory.
		section.ActiveVersion, section.ActiveKeyIDHash = served.TransitVersion, served.Binding.KeyIDHash()
	}
	if r == nil {
		return section
	}
	section.ActiveVersion, section.ActiveKeyIDHash = r.Active().TransitVersion, r.Active().Binding.KeyIDHash()
	if e.hasMetadata() {
		section.State = report.RotationActive
	}
	section.Pending = status.Pending(r, e.config.Rules())
	if section.Pending == nil {
		return section
	}
	if e.hasMetadata() {
		section.State = report.RotationPending
	}
	if section.Pending.Stable {
		section.Pending.EstimatedPromotion = report.NewTime(o.countdown.deadline)
	}
	return section
}

// forecast holds the inputs, other than the registry and metadata, for predicting rotation events.
type forecast struct {
	providerState providerState
	countdown     countdown
	simulation    simulation
	// metadataErr is set if the registry rejects the metadata.
	metadataErr error
}

// providerState indicates whether a provider is running on this node.
type providerState int

const (
	providerStopped providerState = iota
	providerRunning
	providerUnknown // socket.kms reported a problem and received no Status response
)

func (e *checkEnv) buildForecast(ctx context.Context, checks []report.Check) forecast {
	o := forecast{providerState: e.detectProviderState(checks)}
	r := e.savedRegistry()
	if r == nil || e.config == nil {
		return o
	}
	if e.hasMetadata() {
		o.simulation, o.metadataErr = simulateRotation(r, e.metadata, e.config.Rules(), e.now().Unix())
	}
	if r.IsStable(e.config.Rules()) && o.providerState != providerStopped {
		o.countdown = fetchCountdown(ctx, e.config.Server.ReportSocketPath, r.Hash())
	}
	return o
}

// detectProviderState uses the result of socket.kms.
func (e *checkEnv) detectProviderState(checks []report.Check) providerState {
	if e.running != nil {
		return providerRunning
	}
	if slices.ContainsFunc(checks, func(c report.Check) bool {
		return c.ID == socketKMS && (c.Result == report.Fail || c.Result == report.Warn)
	}) {
		return providerUnknown
	}
	return providerStopped
}

// simulation predicts how a running provider will change the registry if the metadata stays the
// same. It uses the real registry transitions, so it cannot diverge from the provider's behavior.
type simulation struct {
	// nextChange is the effect of the next observation.
	nextChange registry.Change
	// observations is the number of further observations until the candidate is stable.
	observations int
	// candidate is the version to be promoted, or nil if the latest version is already active.
	candidate *registry.Entry
	// final is the registry after the promotion.
	final *registry.Registry
}

// simulateRotation applies observations and a promotion to r in memory. It returns a *problem.Error
// if the registry rejects the metadata. now is in Unix seconds and affects only timestamps that are
// not reported.
func simulateRotation(r *registry.Registry, md registry.Metadata, rules registry.Rules, now int64) (simulation, error) {
	next, change, err := r.Observe(md, rules, now)
	if err != nil {
		return simulation{}, err
	}
	sim := simulation{nextChange: change}
	// Each observation changes the registry until rules.StableObservations is reached.
	for change.NeedsSave() {
		sim.observations++
		if next, change, err = next.Observe(md, rules, now); err != nil {
			return simulation{}, err
		}
	}
	if next.Pending() == nil {
		sim.final = next
		return sim, nil
	}
	if sim.final, _, err = next.Promote(md, rules, true, now); err != nil {
		return simulation{}, err
	}
	sim.candidate = sim.final.Active()
	return sim, nil
}

// reportTimeout is the timeout for reading the node report, which the provider serves from memory.
const reportTimeout = 2 * time.Second

// countdown describes the running provider's activation delay, which is not persisted. See the
// activation deadline in docs/design/registry.md.
type countdown struct {
	// known is true if the provider reported the same registry as the state file. The delay then
	// ends at deadline, or has not started if deadline is zero.
	known    bool
	deadline time.Time
	// unknownReason explains why known is false.
	unknownReason string
}

// fetchCountdown reads the activation deadline from the report socket at path, which is empty if
// the socket is disabled. It ignores a report whose state hash differs from hash.
func fetchCountdown(ctx context.Context, path, hash string) countdown {
	if path == "" {
		return countdown{unknownReason: "an exact time requires the report socket (server.reportSocketPath)"}
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	code, doc, err := report.Get(ctx, path, "/v1/report")
	r, decodeErr := report.Decode[report.NodeReport](doc)
	switch {
	case err != nil, code != http.StatusOK, decodeErr != nil:
		return countdown{unknownReason: "the exact time is unknown because the report socket " +
			"(server.reportSocketPath) returned no valid report"}
	case r.Registry == nil || r.Registry.StateHash != hash:
		return countdown{unknownReason: "the running provider and the state file were at different generations; " +
			"run this command again for the exact time"}
	}
	c := countdown{known: true}
	if p := r.Rotation.Pending; p != nil {
		c.deadline, _ = p.EstimatedPromotion.Time()
	}
	return c
}
