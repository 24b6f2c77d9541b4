package retire

import (
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/registry"
)

// regenerateAdvice is the remedy for a plan file that this node rejects.
const regenerateAdvice = "use this cluster's current plan file, or generate a new one and have it reviewed"

func convertVersions(versions []int) (converted []int32) {
	for _, version := range versions {
		converted = append(converted, int32(version))
	}
	return converted
}

// findEntry returns the file's entry for the registry before or after the retirement, or nil. The
// provider does not know its node name, and equal registries have equal plans.
func findEntry(file *retirement.Retirement, current *registry.Registry) *retirement.Node {
	for i, n := range file.Nodes {
		if n.StateHash == current.Hash() || n.NextStateHash == current.Hash() && n.StateHash == current.PreviousHash() {
			return &file.Nodes[i]
		}
	}
	return nil
}

// selectHashes returns p with the hashes that its file lists for the registry, if any.
func (p ReviewedPlan) selectHashes(current *registry.Registry) ReviewedPlan {
	if p.File != nil {
		if p.entry = findEntry(p.File, current); p.entry != nil {
			p.StateHash, p.NextStateHash = p.entry.StateHash, p.entry.NextStateHash
		}
	}
	return p
}

// diagnoseStaleFile explains why the file has no entry for the registry.
func diagnoseStaleFile(file *retirement.Retirement, current *registry.Registry) report.Check {
	var names []string
	for _, n := range file.Nodes {
		names = append(names, n.Name)
	}
	cause := "this node is not one of them, was replaced, or its registry has changed"
	if pending := current.Pending(); pending != nil {
		cause = fmt.Sprintf("a rotation to version %d is in progress", pending.TransitVersion)
	} else if active := current.Active(); active.Binding.KeyIDHash() != file.Nodes[0].ActiveKeyIDHash {
		cause = fmt.Sprintf("this node now encrypts with another key, version %d", active.TransitVersion)
	}
	return newFailure(planReviewed, reasonStale,
		fmt.Sprintf("the plan was generated at %s for the nodes [%s], but %s", file.PlannedAt, strings.Join(names, ", "), cause),
		regenerateAdvice)
}

// checkInMemory verifies that the configuration of a provider in memory mode applies the file.
func (j job) checkInMemory(n *doctor.Node) report.Check {
	file := j.reviewed.File
	switch {
	case n.InitialRegistry == nil:
		return newFailure(planReviewed, reasonUnavailable, "the key versions of this provider could not be determined",
			"run 'bao-kms-provider doctor' and follow its advice")
	case n.InitialRegistry.Pending() != nil || !slices.ContainsFunc(file.Nodes, func(entry retirement.Node) bool {
		return entry.InMemory && entry.ActiveKeyIDHash == n.InitialRegistry.Active().Binding.KeyIDHash()
	}):
		return diagnoseStaleFile(file, n.InitialRegistry)
	case n.Rules.RetiredBefore != j.BeforeVersion:
		return newFailure(planReviewed, registry.InMemory,
			fmt.Sprintf("the plan is valid for this provider, but state.retiredBefore is %d (state.mode memory)", n.Rules.RetiredBefore),
			registry.MemoryModeRemedy(j.BeforeVersion))
	}
	return newPass(planReviewed, "state.retiredBefore matches the reviewed plan; it takes effect when the provider starts")
}
