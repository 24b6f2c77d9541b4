package doctor

import (
	"context"
	"os"
	"os/user"
	"strconv"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/registry"
)

// changeChecks are the prerequisites of a retirement or restoration. They exclude
// registry.metadata, which fails in the recovery case that a retirement resolves. The registry
// transition validates the metadata itself.
var changeChecks = []string{
	configValid, authLogin, transitKey, transitProfile, transitUpsert, registryState, registryCheckpoint,
}

// Node contains the inputs for planning a change to this node's registry.
type Node struct {
	Provider *report.Provider
	Checks   []report.Check
	// Registry is the content of the state file, or nil if no state exists yet. Registry and
	// Metadata are valid only if no check failed.
	Registry *registry.Registry
	Metadata registry.Metadata
	Rules    registry.Rules
	// InitialRegistry is the registry that a provider without state would create, or nil.
	InitialRegistry *registry.Registry
	// Interrupted is true if the last save did not finish. Loading the registry completes it.
	Interrupted bool
}

// InspectNode runs the prerequisite checks of a retirement or restoration. It is read-only, and its
// result is reproducible while the node is unchanged.
func InspectNode(ctx context.Context, o Options) *Node {
	e := newCheckEnv(o)
	defer e.close()
	n := &Node{Checks: runChecks(ctx, e, checkTable, changeChecks)}
	for i := range n.Checks {
		if c := &n.Checks[i]; c.ID == authLogin && c.Result == report.Pass {
			c.Message = "" // Omit the token TTL, which can vary between logins.
		}
	}
	if e.config != nil {
		n.Provider, n.Rules = e.providerInfo(), e.config.Rules()
	}
	n.Registry, n.Metadata, n.Interrupted = e.savedRegistry(), e.metadata, e.interrupted
	if e.simulated {
		n.InitialRegistry = e.registry
	}
	return n
}

// RunAsPrefix returns a "runuser -u NAME -- " prefix that lets root run a command as the current
// user, who owns the state files. It returns "" if the current user is root or has no name.
func RunAsPrefix() string {
	uid := os.Geteuid()
	if uid == 0 {
		return ""
	}
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return ""
	}
	return "runuser -u " + u.Username + " -- "
}
