package decide

import "slices"

// planRepair returns a Restart step, if any, for a failing node that a different revision may fix.
func (p planner) planRepair() (Step, bool) {
	for _, n := range p.Nodes {
		switch {
		case !p.isFailing(n):
		case !p.Unproven:
			if n.Outdated {
				return p.updateStep(Restart, n, "restarting unhealthy node %d with the new configuration"), true
			}
		case !n.LastGood && !n.Updated, n.Updated && !n.Starting && (p.Rejected || p.hasOtherFailedUpdate(n)):
			return p.actionStep(Restart, n, "restarting unhealthy node %d with the last good revision"), true
		case n.LastGood && !n.Starting && p.Desired.contains(n.Ordinal) && p.canTryUpdate():
			return p.updateStep(Restart, n, "restarting unhealthy node %d with the new configuration"), true
		}
	}
	return Step{}, false
}

// planRollback returns the next step, if any, to take a rejected revision off the standbys. The
// cluster would otherwise depend on the only node that can lead. One pod keeps the revision, because
// its log shows the cause.
func (p planner) planRollback() (Step, bool) {
	for _, n := range p.Nodes {
		isLast := !slices.ContainsFunc(p.Nodes, func(o Node) bool { return o.Updated && o.Ordinal != n.Ordinal })
		if p.Rejected && n.Updated && !isLast && n.HasVolume && !n.Leader && !n.Terminating && p.allOtherVoters(n, Node.isHealthyAndStable) {
			return p.actionStep(Restart, n, "restarting node %d with the last good revision"), true
		}
	}
	return Step{}, false
}

// isFailing reports whether a node's pod contributes nothing to the cluster, so that restarting it
// costs neither availability nor data.
func (p planner) isFailing(n Node) bool {
	if !n.HasPod || n.Terminating || n.Healthy || !n.HasVolume && !p.HasLeader {
		return false
	}
	if !n.Ready {
		return true
	}
	// A bad revision can pass the readiness probe although it cannot lead or replicate.
	allStable := countMissingPods(p.Nodes, p.Current) == 0 &&
		!slices.ContainsFunc(p.Nodes, func(o Node) bool { return o.HasPod && !o.Stable })
	return !n.LastGood && allStable && (p.HasLeader || p.ElectionStalled)
}

func (p planner) hasOtherFailedUpdate(except Node) bool {
	return slices.ContainsFunc(p.Nodes, func(n Node) bool { return n.Ordinal != except.Ordinal && n.Updated && !n.Ready })
}

// canTryUpdate reports whether another voter may receive the unproven revision. No pod may be
// missing, because the StatefulSet would create it from the same template.
func (p planner) canTryUpdate() bool {
	return !p.Rejected && countMissingPods(p.Nodes, p.Current) == 0 &&
		!slices.ContainsFunc(p.Nodes, func(n Node) bool { return n.Updated && (!n.Stable || n.Unverified) })
}

// updateStep is like actionStep, but the new pod receives the desired revision.
func (p planner) updateStep(a Action, n Node, message string) Step {
	step := p.actionStep(a, n, message)
	step.Update = true
	return step
}

// Templates selects the pod template of each StatefulSet while State.Unproven is true: the desired
// revision if the field is true, and the last good revision otherwise.
type Templates struct{ Voters, ReadReplicas bool }

// NextTemplates returns the templates to apply before performing step. A StatefulSet carries an
// unproven revision only from the step that requests a pod until that pod exists, so any other pod
// that is deleted or evicted returns with the last good revision.
func NextTemplates(s State, step Step, current Templates) Templates {
	switch {
	case s.Blocked != "":
		return Templates{}
	case step.Update:
		return Templates{Voters: step.Action != RestartReplica, ReadReplicas: step.Action == RestartReplica}
	case step.Action != NoAction:
		return Templates{}
	}
	return Templates{
		Voters:       current.Voters && isAwaitingPod(s.Nodes, s.RequiredRange()),
		ReadReplicas: current.ReadReplicas && isAwaitingPod(s.ReadReplicas, Range{Size: s.DesiredReadReplicas}),
	}
}

// isAwaitingPod reports whether the pod that an earlier step requested is the only missing one.
func isAwaitingPod(nodes []Node, ordinals Range) bool {
	isOnTrial := func(n Node) bool { return n.Updated && !n.Terminating && (!n.Ready || n.Unverified) }
	return countMissingPods(nodes, ordinals) == 1 && !slices.ContainsFunc(nodes, isOnTrial)
}

// countMissingPods returns the number of ordinals whose pod is absent or terminating.
func countMissingPods(nodes []Node, ordinals Range) int {
	missing := ordinals.Size
	for _, n := range nodes {
		if n.HasPod && !n.Terminating && ordinals.contains(n.Ordinal) {
			missing--
		}
	}
	return missing
}
