package doctor

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/status"
)

// buildRotationReport adds the rotation state to the key report.
func (e *checkEnv) buildRotationReport(ctx context.Context, checks []report.Check) *output.Report {
	r := e.buildKeyReport(checks)
	r.Rotation = e.rotationSection()
	if pending := r.Rotation.Pending; pending != nil && pending.Stable && !e.isProviderStopped(checks) {
		pending.EstimatedPromotion = fetchPromotionTime(ctx, e.config.Server.ReportSocketPath, e.registry.Hash())
	}
	return r
}

// rotationSection describes the node's rotation state. Without key metadata, it still includes the
// local versions but reports the state as unknown.
func (e *checkEnv) rotationSection() *output.Rotation {
	section := &output.Rotation{State: report.RotationUnknown}
	r := e.savedRegistry()
	if served := e.servedEntry(); r == nil && served != nil { // The provider keeps its state in memory.
		section.ActiveVersion, section.ActiveKeyIDHash = served.TransitVersion, served.Binding.KeyIDHash()
	}
	if r == nil {
		return section
	}
	section.ActiveVersion, section.ActiveKeyIDHash = r.Active().TransitVersion, r.Active().Binding.KeyIDHash()
	section.Pending = status.Pending(r, e.config.Rules())
	if e.hasMetadata() {
		section.State = report.RotationActive
		if section.Pending != nil {
			section.State = report.RotationPending
		}
	}
	return section
}

// isProviderStopped reports whether socket.kms found no listener. If that check reported a problem
// instead, a provider might be running.
func (e *checkEnv) isProviderStopped(checks []report.Check) bool {
	return e.running == nil && !slices.ContainsFunc(checks, func(c report.Check) bool {
		return c.ID == socketKMS && (c.Result == report.Fail || c.Result == report.Warn)
	})
}

// reportTimeout is the timeout for reading the node report, which the provider serves from memory.
const reportTimeout = 2 * time.Second

// fetchPromotionTime returns the end of the activation delay, which only the running provider
// knows. path is its report socket, or empty if the socket is disabled. The result is empty if the
// delay has not started, or if there is no valid report for the registry with stateHash.
func fetchPromotionTime(ctx context.Context, path, stateHash string) report.Time {
	if path == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	code, doc, err := report.Get(ctx, path, "/v1/report")
	if err != nil || code != http.StatusOK {
		return ""
	}
	r, err := report.Decode[report.NodeReport](doc)
	if err != nil || r.Registry == nil || r.Registry.StateHash != stateHash || r.Rotation.Pending == nil {
		return ""
	}
	return r.Rotation.Pending.EstimatedPromotion
}
