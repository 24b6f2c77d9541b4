// Package retire implements the retire-versions and restore-versions commands, which change the set
// of old key versions that a node can decrypt. See docs/design/registry.md.
//
// Plan runs the registry transition in memory, using the node's state files and current key
// metadata. Apply requires a stopped provider and performs these steps:
//
//   - Acquire the writer lock and verify that no process listens on the socket.
//   - Load the registry and compare its hash with the reviewed hash.
//   - Recompute the plan and compare its result with the reviewed result.
//   - Save exactly one new generation.
//
// Apply never saves without the lock, from an unreviewed state hash, or based on metadata read
// before the lock was acquired. It never creates missing state, writes nothing to OpenBao apart
// from logging in, and never reports an unconfirmed save as applied.
//
// An interrupted run leaves either the previous or the planned registry in the state file. The next
// load completes a partial save, but only rerunning the command resumes the plan.
package retire

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/text"
)

// Request specifies a retirement or, if Versions is non-nil, a restoration.
type Request struct {
	// BeforeVersion removes every retired version below it.
	BeforeVersion int
	// Versions lists the removed versions to restore.
	Versions []int
}

func (req Request) isRetirement() bool { return req.Versions == nil }

// commandName returns the name of the CLI command that makes this request.
func (req Request) commandName() string {
	if req.isRetirement() {
		return "retire-versions"
	}
	return "restore-versions"
}

func (req Request) commandArgs() string {
	if req.isRetirement() {
		return fmt.Sprintf("--before-version %d", req.BeforeVersion)
	}
	return "--versions " + strings.ReplaceAll(text.FormatList(req.Versions), " ", "")
}

// runTransition returns the resulting registry and the versions that were removed or restored.
func (req Request) runTransition(r *registry.Registry, md registry.Metadata, rules registry.Rules) (*registry.Registry, []int, error) {
	if req.isRetirement() {
		return r.Retire(md, rules, req.BeforeVersion)
	}
	return r.Restore(md, rules, req.Versions)
}

// isSatisfiedBy reports whether r already reflects the request.
func (req Request) isSatisfiedBy(r *registry.Registry) bool {
	retired := r.VersionsInState(registry.Retired)
	if req.isRetirement() {
		return req.BeforeVersion <= r.Active().TransitVersion &&
			!slices.ContainsFunc(retired, func(v int) bool { return v < req.BeforeVersion })
	}
	return !slices.ContainsFunc(req.Versions, func(v int) bool { return !slices.Contains(retired, v) })
}

// describeChange builds the report section for a transition that removed or restored the given
// versions.
func (req Request) describeChange(current, next *registry.Registry, versions []int) *output.Change {
	c := &output.Change{
		ActiveKeyIDHash: current.Active().Binding.KeyIDHash(),
		StateHash:       current.Hash(),
		NextGeneration:  next.Generation(),
		NextStateHash:   next.Hash(),
	}
	versions = append([]int{}, versions...) // Encode an empty list as [] instead of omitting it.
	if req.isRetirement() {
		c.BeforeVersion, c.RemovedVersions = req.BeforeVersion, versions
	} else {
		c.RestoredVersions = versions
	}
	return c
}

// allowedCheckID returns the ID of the check that reports whether the change is allowed.
func (req Request) allowedCheckID() string {
	if req.isRetirement() {
		return "retirement.allowed"
	}
	return "restoration.allowed"
}

// rejectInMemory returns the failed check for a node with state.mode memory, where retirement is
// configured with state.retiredBefore.
func (req Request) rejectInMemory() report.Check {
	next := "lower state.retiredBefore to the oldest version that must be decryptable, or remove the " +
		"field, and restart the provider"
	if req.isRetirement() {
		next = registry.MemoryModeRemedy(req.BeforeVersion)
	}
	return newFailure(req.allowedCheckID(), registry.InMemory, "this node has no state file to change (state.mode memory)", next)
}

// plan is a report with the registries before and after the change. Both are nil if the change is
// rejected, and identical if it is a no-op.
type plan struct {
	report        *output.Report
	current, next *registry.Registry
}

// Plan reports how Apply would change this node's registry. It is read-only, and its report is
// reproducible for the same registry.
func Plan(ctx context.Context, o doctor.Options, req Request) *output.Report {
	node := doctor.InspectNode(ctx, o)
	r := req.buildPlan(node).report
	if r.Change != nil && r.StateHash != r.NextStateHash {
		r.Next = req.planSteps(o, r.Change)
	}
	return req.finalizePlan(r)
}

func (req Request) finalizePlan(r *output.Report) *output.Report {
	if req.isRetirement() {
		return r.Finalize(output.KindRetirementPlan)
	}
	return r.Finalize(output.KindRestorationPlan)
}

// buildPlan runs the transition in memory.
func (req Request) buildPlan(n *doctor.Node) *plan {
	p := &plan{report: &output.Report{Provider: n.Provider}}
	p.report.Checks = append(slices.Clone(n.Checks), p.evaluateRequest(req, n))
	return p
}

// evaluateRequest checks whether the change is allowed and, if so, records it in p.
func (p *plan) evaluateRequest(req Request, n *doctor.Node) report.Check {
	id := req.allowedCheckID()
	idsByResult := map[report.Result][]string{}
	for _, c := range n.Checks {
		idsByResult[c.Result] = append(idsByResult[c.Result], c.ID)
	}
	unevaluated := slices.Concat(idsByResult[report.Unknown], idsByResult[report.Skip])
	switch {
	case n.Rules.InMemory:
		return req.rejectInMemory()
	case idsByResult[report.Fail] != nil:
		return report.Check{ID: id, Impact: report.ImpactSafety, Result: report.Skip, SkippedBecause: idsByResult[report.Fail]}
	case n.Registry == nil:
		return newFailure(id, reasonUnavailable, "this node has no key registry yet, so it has no version to retire or restore", startOnce)
	case len(unevaluated) > 0:
		return newFailure(id, "not_evaluated",
			"cannot create a plan because these checks were not evaluated: "+strings.Join(unevaluated, ", "),
			"run 'bao-kms-provider doctor' and follow its advice for these checks")
	}
	next, versions, err := req.runTransition(n.Registry, n.Metadata, n.Rules)
	if err != nil {
		return diagnoseTransitionError(id, err)
	}
	p.current, p.next = n.Registry, next
	c := req.describeChange(n.Registry, next, versions)
	c.Recovery = req.isRetirement() && len(versions) > 0 &&
		!slices.ContainsFunc(versions, func(v int) bool { return !n.Metadata.BlocksDecryption(v) })
	p.report.Change = c
	message := req.describeEffect(c)
	if n.Interrupted {
		message += "; the last save was interrupted: the next apply or start completes it without changing the state hash"
	}
	return newPass(id, message)
}

// describeEffect explains the effect of a change on this node.
func (req Request) describeEffect(c *output.Change) string {
	switch {
	case !req.isRetirement():
		return "versions to restore: " + text.FormatList(c.RestoredVersions) + "; this node will decrypt data encrypted with them again"
	case len(c.RemovedVersions) == 0:
		return fmt.Sprintf("nothing to do: no version below %d is enabled for decryption on this node", req.BeforeVersion)
	case c.Recovery:
		return "versions to remove: " + text.FormatList(c.RemovedVersions) +
			"; this is a recovery: a minimum version in OpenBao already blocks them, so only the " +
			"remaining versions were validated"
	}
	return "versions to remove: " + text.FormatList(c.RemovedVersions) + "; this node will no longer decrypt data encrypted with them"
}
