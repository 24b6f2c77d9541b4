package decide

import (
	"fmt"
	"slices"
)

// Range is the half-open interval [Start, Start+Size) of StatefulSet pod ordinals.
type Range struct{ Start, Size int }

func (r Range) end() int                  { return r.Start + r.Size }
func (r Range) contains(ordinal int) bool { return ordinal >= r.Start && ordinal < r.end() }

// Union returns the smallest range that contains r and o. It ignores an empty range.
func (r Range) Union(o Range) Range {
	switch {
	case o.Size <= 0:
		return r
	case r.Size <= 0:
		return o
	}
	start := min(r.Start, o.Start)
	return Range{start, max(r.end(), o.end()) - start}
}

// State is the observed membership of a cluster.
type State struct {
	// Desired is the target range of voters, and Current is the range of the StatefulSet. They
	// start at different ordinals during a blue/green upgrade.
	Desired, Current Range
	// HasLeader reports whether a leader responded. If it is false, the Raft membership is unknown.
	HasLeader bool
	// Nodes contains every voter ordinal that has a pod, a PVC or a Raft peer.
	Nodes []Node
	// ReadReplicas contains the same information for the read replicas.
	ReadReplicas []Node
	// DesiredReadReplicas is the size of the read replica StatefulSet.
	DesiredReadReplicas int
	// Unproven means that the desired revision differs from the last one that a leader ran.
	Unproven bool
	// Rejected means that no node with the unproven revision was able to become the leader.
	Rejected bool
	// ElectionStalled means that no leader has responded for longer than an election takes.
	ElectionStalled bool
	// Blocked, if not empty, explains why a new pod would be unable to start.
	Blocked string
}

// Node is the state of one StatefulSet ordinal.
type Node struct {
	Ordinal int
	// HasPod, Ready and Terminating describe the pod. Stable means that the pod has been ready long
	// enough for Healthy to refer to it: Raft briefly keeps reporting a stopped pod as healthy.
	HasPod, Ready, Stable, Terminating bool
	// Outdated means that the pod must be re-created for a new image, configuration or volume size.
	Outdated bool
	// Updated and LastGood mean that the pod has the desired or the last good revision.
	Updated, LastGood bool
	// Unverified means that an updated pod has not reported the requested OpenBao version.
	Unverified bool
	// Starting means that the pod was created or became unready recently and may recover by itself.
	Starting bool
	// HasVolume means that a PVC exists and is not being deleted. Replace means that the PVC is
	// marked for replacement, so its data may be discarded.
	HasVolume, Replace bool
	// Peer, Voter, Healthy and Leader come from the Raft autopilot state.
	Peer, Voter, Healthy bool
	Leader               bool
}

// Action is an operation on one node. Its value is also the reason of the corresponding Event.
type Action string

// Every action is safe to repeat.
const (
	NoAction Action = ""
	StepDown Action = "StepDown"
	// RemovePeer marks the PVC for replacement and then removes the node from Raft. A removed node
	// can never rejoin with its old data, even if it becomes desired again.
	RemovePeer     Action = "RemovePeer"
	Restart        Action = "Restart" // deletes the pod
	RestartReplica Action = "RestartReplica"
	DeleteVolume   Action = "DeleteVolume" // also deletes the pod
)

// Step is the next change to make.
type Step struct {
	// Ordinals is the range to set on the voter StatefulSet.
	Ordinals Range
	// Action applies to the node identified by Ordinal.
	Action  Action
	Ordinal int
	// Update means that the pod that this step creates must have the desired revision.
	Update bool
	// Message describes the action or the cause of the wait. It is empty if Converged is true.
	Message string
	// Converged reports that the cluster is in the desired state.
	Converged bool
}

// planner builds steps for a State. ordinals is the range for steps that do not scale.
type planner struct {
	State
	ordinals Range
}

func (p planner) actionStep(a Action, n Node, message string) Step {
	return Step{Ordinals: p.ordinals, Action: a, Ordinal: n.Ordinal, Message: fmt.Sprintf(message, n.Ordinal)}
}

func (p planner) waitStep(message string, args ...any) Step {
	return Step{Ordinals: p.ordinals, Message: fmt.Sprintf(message, args...)}
}

// replaceHint explains how to mark a volume for replacement.
const replaceHint = "annotate its PVC with kms.baokms.io/replace=yes"

// Next returns the next step toward s.Desired. It sorts s.Nodes in place.
func Next(s State) Step {
	step, required := planStep(s), s.RequiredRange()
	if s.Blocked != "" && (step.Action != NoAction || step.Ordinals != required) {
		return Step{Ordinals: required, Message: "changes to the nodes are suspended: " + s.Blocked}
	}
	return step
}

func planStep(s State) Step {
	// A StatefulSet can shrink only at its ends. Start with the highest ordinal, unless the lowest
	// ordinals are being removed.
	slices.SortFunc(s.Nodes, func(a, b Node) int {
		if s.Desired.Start > s.Current.Start {
			return a.Ordinal - b.Ordinal
		}
		return b.Ordinal - a.Ordinal
	})
	p := planner{s, s.RequiredRange()}
	// Wait for a terminating pod unless it is marked for replacement. A pod on a lost machine never
	// finishes terminating.
	for _, n := range s.Nodes {
		if n.Terminating && !n.Replace {
			return p.waitStep("node %d is terminating; if its machine is permanently lost, "+replaceHint, n.Ordinal)
		}
	}
	if step, ok := p.planRepair(); ok {
		return step
	}
	if p.ordinals != s.Current {
		return p.waitStep("restoring the pods of existing cluster members")
	}
	if !s.HasLeader {
		return p.waitStep("waiting for a leader before changing the Raft membership")
	}
	if step, ok := p.planRollback(); ok {
		return step
	}
	if step, ok := p.planRemoval(); ok {
		return step
	}
	return p.planRestartOrScaleUp()
}

// planRemoval returns the next step, if any, for a node that is being removed or replaced.
func (p planner) planRemoval() (Step, bool) {
	blocked, desiredHealthy := -1, p.hasAllDesiredVoters()
	for _, n := range p.Nodes {
		// Remove a surplus node once the desired voters are healthy. An unhealthy one does not
		// contribute to quorum and can be removed earlier.
		leaving := !p.Desired.contains(n.Ordinal) && (desiredHealthy || n.Peer && !n.Healthy && (n.Voter || !n.HasPod))
		// The only voter holds the only copy of the data, so it is not replaced even on request.
		if !leaving && (!n.Replace || n.Voter && !p.allOtherVoters(n, Node.matchAny)) {
			continue
		}
		// A working voter is replaced only after the previous replacement has joined. Otherwise, marking
		// all volumes would leave a single copy of the data.
		if p.Desired.contains(n.Ordinal) && n.Voter && n.Ready && n.Healthy && !desiredHealthy {
			continue
		}
		switch {
		case n.Peer && n.Healthy && !p.allOtherVoters(n, Node.isHealthyAndStable): // Removing a healthy peer could lose quorum.
			blocked = n.Ordinal // Another node may still be removable.
		case n.Leader && slices.ContainsFunc(p.Nodes, func(o Node) bool { return o.Voter && !o.Leader && !p.Desired.contains(o.Ordinal) }):
			// Remove the other surplus voters first, so that none of them becomes the leader.
		case n.Leader:
			return p.actionStep(StepDown, n, "stepping down leader node %d before removing it"), true
		case n.Peer:
			return p.actionStep(RemovePeer, n, "removing node %d from Raft"), true
		case leaving && p.Current.contains(n.Ordinal):
			set := Range{p.Current.Start, p.Current.Size - 1}
			switch n.Ordinal {
			case p.Current.end() - 1:
			case p.Current.Start:
				set.Start++
			default:
				continue
			}
			return Step{Ordinals: set, Message: fmt.Sprintf("scaling down to delete the pod of node %d", n.Ordinal)}, true
		case n.HasVolume:
			return p.actionStep(DeleteVolume, n, "deleting the volume of node %d, which is no longer a Raft peer"), true
		}
	}
	if blocked >= 0 {
		return p.waitStep("waiting for all other voters to be healthy before removing node %d", blocked), true
	}
	return Step{}, false
}

// hasAllDesiredVoters reports whether every desired node is a healthy, stable voter.
func (p planner) hasAllDesiredVoters() bool {
	voters := 0
	for _, n := range p.Nodes {
		if p.Desired.contains(n.Ordinal) && n.Voter && n.isHealthyAndStable() {
			voters++
		}
	}
	return voters == p.Desired.Size
}

// planRestartOrScaleUp waits until all nodes are healthy, then restarts or adds a node.
func (p planner) planRestartOrScaleUp() Step {
	voters := 0
	for _, n := range p.Nodes {
		switch {
		case n.Voter && n.isHealthyAndStable():
			voters++
		case n.Ready && n.Unverified:
			return p.waitStep("waiting for node %d to report the requested version", n.Ordinal)
		case n.Leader && n.Healthy && n.Ready && !n.Outdated && p.Current.Size == 1 && p.Desired.Size > 1:
			voters++ // The only node has reported its own health, so scaling up need not wait for it to be stable.
		case n.Peer:
			return p.waitStep("waiting for node %d to become a healthy voter", n.Ordinal)
		case n.Ready && p.Desired.contains(n.Ordinal):
			return p.waitStep("waiting for node %d to join Raft", n.Ordinal)
		case n.HasPod && p.Desired.contains(n.Ordinal):
			return p.waitStep("waiting for node %d to start", n.Ordinal)
		}
	}
	if p.Rejected {
		return p.waitStep("the rollout is stopped until the spec changes")
	}
	if p.Unproven && !p.canTryUpdate() {
		return p.waitStep("waiting for all voter pods to start")
	}
	if step, ok := p.planRestart(voters); ok {
		return step
	}
	target := p.Current.Union(p.Desired)
	switch {
	case target == p.Current && !p.hasAllDesiredVoters():
		return p.waitStep("%d of %d voters have joined", voters, p.Desired.Size)
	case target == p.Current:
		return Step{Ordinals: p.Current, Converged: true}
	case p.Current.Size == 1 && !p.Unproven: // A single voter has no failure tolerance to lose, so add all nodes together.
		return Step{Ordinals: target, Message: fmt.Sprintf("scaling up to %d nodes", target.Size)}
	}
	next := Range{p.Current.Start, p.Current.Size + 1}
	if target.end() == p.Current.end() {
		next.Start--
	}
	return Step{Ordinals: next, Update: true, Message: fmt.Sprintf("scaling up to %d of %d nodes", next.Size, target.Size)}
}

// planRestart returns the next step, if any, to replace outdated pods. Read replicas go first, and
// the leader goes last so that leadership changes only once.
func (p planner) planRestart(voters int) (Step, bool) {
	outdated := func(n Node) bool { return n.HasPod && n.Outdated && p.Desired.contains(n.Ordinal) }
	if !slices.ContainsFunc(p.Nodes, outdated) && !slices.ContainsFunc(p.ReadReplicas, func(r Node) bool { return r.Outdated }) {
		return Step{}, false
	}
	for _, r := range p.ReadReplicas {
		switch {
		case r.Terminating:
			return p.waitStep("read replica %d is terminating; if its machine is permanently lost, "+replaceHint, r.Ordinal), true
		case r.HasPod && !r.Outdated && (!r.Ready || r.Unverified):
			return p.waitStep("waiting for read replica %d to restart", r.Ordinal), true
		}
	}
	if p.Unproven && countMissingPods(p.ReadReplicas, Range{Size: p.DesiredReadReplicas}) > 0 {
		return p.waitStep("waiting for all read replica pods to be created"), true
	}
	for _, r := range p.ReadReplicas {
		if r.HasPod && r.Outdated {
			return p.updateStep(RestartReplica, r, "restarting read replica %d with the new configuration"), true
		}
	}
	for _, leader := range []bool{false, true} {
		for _, n := range p.Nodes {
			switch {
			case !outdated(n) || n.Leader != leader:
			case !n.HasVolume && voters < 3: // The PVC is terminating, so a restart would destroy the data.
				if p.Desired.Size < 3 {
					return p.waitStep("cannot restart node %d: its PVC was deleted and too few other voters hold the data; "+
						"scale to three voters first", n.Ordinal), true
				}
			case n.Leader && voters > 1:
				return p.actionStep(StepDown, n, "stepping down leader node %d before restarting it"), true
			default:
				return p.updateStep(Restart, n, "restarting node %d with the new configuration"), true
			}
		}
	}
	return Step{}, false
}

// RequiredRange extends s.Current to undo a manual scale-down or deletion of the StatefulSet. It
// adds the desired Raft peers, or all peers if s.Current is empty. Without a leader it adds every
// node that has a volume.
func (s State) RequiredRange() Range {
	set := s.Current
	for _, n := range s.Nodes {
		if s.HasLeader && n.Peer && (s.Desired.contains(n.Ordinal) || s.Current.Size == 0) || !s.HasLeader && n.HasVolume {
			set = set.Union(Range{n.Ordinal, 1})
		}
	}
	return set
}

// allOtherVoters reports whether at least one other voter exists and all of them satisfy predicate.
func (s State) allOtherVoters(except Node, predicate func(Node) bool) bool {
	found := false
	for _, n := range s.Nodes {
		if n.Ordinal == except.Ordinal || !n.Voter {
			continue
		}
		found = true
		if !predicate(n) {
			return false
		}
	}
	return found
}

func (n Node) matchAny() bool           { return true }
func (n Node) isHealthyAndStable() bool { return n.Healthy && n.Stable && !n.Unverified }
