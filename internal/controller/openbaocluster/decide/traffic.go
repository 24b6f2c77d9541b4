package decide

// Identity classifies a pod by its response to sys/health.
type Identity int

const (
	// IdentityUnknown means that the pod is sealed or did not respond.
	IdentityUnknown Identity = iota
	// IdentityEmpty means that the pod is not initialized.
	IdentityEmpty
	// IdentityOwn means that the pod reports the cluster's ID. A removed peer does so too.
	IdentityOwn
	// IdentityForeign means that the pod reports a different cluster ID.
	IdentityForeign
)

// Endpoint is a pod that the client Service may select.
type Endpoint struct {
	Identity Identity
	// Ready is the pod's readiness. Serving reports whether the Service currently selects the pod.
	Ready, Serving bool
	// Joined means that the node was a Raft member, with its current volume, when a leader was last
	// reachable. Healthy is its current Raft health.
	Joined, Healthy bool
}

// SelectEndpoints reports, by pod name, whether each pod may receive traffic and count toward the
// disruption budget. hasQuorum means that a leader reports a majority of healthy voters.
//
// A member that is merely restarting stays selected, so that it serves again even if the controller
// stops in the meantime.
func SelectEndpoints(endpoints map[string]Endpoint, hasQuorum bool) map[string]bool {
	selected, available := map[string]bool{}, false
	for name, e := range endpoints {
		switch {
		case e.Identity == IdentityForeign, e.Identity == IdentityEmpty:
			selected[name] = false
		case !e.Ready:
			selected[name] = e.Joined && e.Serving
		case hasQuorum:
			selected[name] = e.Healthy && (e.Joined || e.Identity == IdentityOwn)
		default:
			selected[name] = e.Serving
		}
		available = available || selected[name] && e.Ready
	}
	if !available && !hasQuorum {
		// Standbys decrypt without a leader, and administrators need a way in to repair the cluster.
		for name, e := range endpoints {
			selected[name] = selected[name] || e.Identity == IdentityOwn
		}
	}
	return selected
}
