package decide

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// testingT is implemented by *testing.T and *rapid.T.
type testingT interface {
	Helper()
	Fatalf(format string, args ...any)
}

// simulator models a StatefulSet and its Raft cluster. Each ordinal gets a pod, which becomes
// ready, joins Raft, becomes healthy and is promoted to voter.
type simulator struct {
	t                testingT
	desired, current Range
	nodes            map[int]*Node
	removed          map[int]bool // removed from Raft; cannot rejoin with the same volume
	ready            map[int]int  // ticks since the pod became ready
	staleHealth      map[int]int  // ticks for which Raft still reports a stopped node as healthy
	transcript       strings.Builder
}

func newSimulator(t testingT, voters int) *simulator {
	sim := &simulator{
		t:           t,
		desired:     Range{0, voters},
		current:     Range{0, voters},
		nodes:       map[int]*Node{},
		removed:     map[int]bool{},
		ready:       map[int]int{},
		staleHealth: map[int]int{},
	}
	for range 8 {
		sim.tick()
	}
	return sim
}

// tick advances every node by one state.
func (sim *simulator) tick() {
	for i := sim.current.Start; i < sim.current.end(); i++ {
		if sim.nodes[i] == nil {
			sim.nodes[i] = &Node{Ordinal: i}
		}
		n := sim.nodes[i]
		switch {
		case n.Terminating: // A pod on a lost machine never terminates.
		case !n.HasPod:
			n.HasPod, n.Outdated = true, false
			if !n.HasVolume {
				n.HasVolume, n.Replace, sim.removed[i] = true, false, false
			}
		case !n.Ready:
			n.Ready = true
		case sim.removed[i]: // The pod is ready but cannot rejoin.
		case !n.Peer:
			n.Peer = true
		case !n.Healthy:
			n.Healthy = true
		case !n.Voter:
			n.Voter = true
		}
	}
	for i, n := range sim.nodes {
		sim.staleHealth[i]--
		if sim.ready[i]++; !n.Ready {
			sim.ready[i] = 0
		}
		if !sim.current.contains(i) && !n.Terminating {
			sim.stopPod(n)
		}
		if !n.HasPod && !n.HasVolume && !n.Peer {
			delete(sim.nodes, i)
		}
	}
	sim.electLeader()
}

func (sim *simulator) stopPod(n *Node) {
	if n.Healthy {
		sim.staleHealth[n.Ordinal] = 2
	}
	sim.ready[n.Ordinal] = 0
	n.HasPod, n.Ready, n.Terminating, n.Healthy, n.Leader = false, false, false, false, false
}

// loseMachine leaves a node's pod stuck terminating and marks its PVC for replacement.
func (sim *simulator) loseMachine(n *Node) {
	sim.stopPod(n)
	n.HasPod, n.Terminating, n.Replace = true, true, true
}

// hasQuorumWithout reports whether the other healthy voters form a majority.
func (sim *simulator) hasQuorumWithout(without *Node) bool {
	voters, healthy := 0, 0
	for _, n := range sim.nodes {
		if n.Voter {
			voters++
			if n.Healthy && n != without {
				healthy++
			}
		}
	}
	return healthy > voters/2
}

// electLeader ensures that there is a leader if and only if there is a quorum.
func (sim *simulator) electLeader() {
	voters, healthy := 0, []*Node{}
	for _, i := range slices.Sorted(maps.Keys(sim.nodes)) {
		if n := sim.nodes[i]; n.Voter {
			voters++
			if n.Healthy {
				healthy = append(healthy, n)
			} else {
				n.Leader = false
			}
		}
	}
	if len(healthy) > voters/2 && !slices.ContainsFunc(healthy, func(n *Node) bool { return n.Leader }) {
		healthy[0].Leader = true
	}
	if len(healthy) <= voters/2 {
		for _, n := range sim.nodes {
			n.Leader = false
		}
	}
}

func (sim *simulator) hasLeader() bool {
	for _, n := range sim.nodes {
		if n.Leader {
			return true
		}
	}
	return false
}

func (sim *simulator) state() State {
	s := State{Desired: sim.desired, Current: sim.current, HasLeader: sim.hasLeader()}
	for _, n := range sim.nodes {
		observed := *n
		observed.Stable = n.Ready && sim.ready[n.Ordinal] > 2
		observed.Healthy = n.Healthy || n.Peer && sim.staleHealth[n.Ordinal] > 0
		if !s.HasLeader {
			observed.Peer, observed.Voter, observed.Healthy, observed.Leader = false, false, false, false
		}
		s.Nodes = append(s.Nodes, observed)
	}
	return s
}

// applyNextStep calls Next, checks the step against the safety invariants and applies it.
func (sim *simulator) applyNextStep() Step {
	sim.t.Helper()
	s := Next(sim.state())
	n := sim.nodes[s.Ordinal]
	others, healthy := 0, 0
	for _, o := range sim.nodes {
		if o.Voter && (s.Action == NoAction || o.Ordinal != s.Ordinal) {
			others++
			if o.Healthy {
				healthy++
			}
		}
	}
	losesQuorum := func(voters int) bool { return sim.hasLeader() && healthy <= voters/2 && others > 0 }
	fail := func(message string) { sim.t.Fatalf("%s: step %+v in state %+v", message, s, sim.state()) }
	switch s.Action {
	case StepDown:
		if !n.Leader || healthy == 0 {
			fail("StepDown targets a follower or leaves no successor")
		}
		n.Leader = false
		for _, i := range slices.Sorted(maps.Keys(sim.nodes)) {
			if o := sim.nodes[i]; i != n.Ordinal && o.Voter && o.Healthy {
				o.Leader = true
				break
			}
		}
	case RemovePeer:
		if n.Leader || losesQuorum(others) {
			fail("RemovePeer removes the leader or loses quorum")
		}
		if n.Voter && n.Healthy && sim.desired.contains(n.Ordinal) && others < sim.desired.Size-1 {
			fail("RemovePeer replaces a working voter while another one is missing")
		}
		n.Peer, n.Voter, n.Healthy, sim.removed[n.Ordinal] = false, false, false, true
		n.HasVolume = n.HasVolume || n.HasPod // A terminating PVC counts as present once it is marked.
		n.Replace = n.HasVolume               // RemovePeer marks the PVC.
	case Restart:
		if n.Healthy && n.Ready && n.Voter && (n.Leader && others > 0 || others > 1 && losesQuorum(others+1)) {
			fail("Restart stops the leader or loses quorum")
		}
		if !n.HasVolume && n.Voter && sim.hasLeader() && losesQuorum(others+1) {
			fail("Restart destroys a node's data and leaves no quorum for it to rejoin")
		}
		sim.stopPod(n)
	case DeleteVolume:
		if n.Peer {
			fail("DeleteVolume targets a Raft peer")
		}
		sim.stopPod(n)
		n.HasVolume = false
	}
	for _, n := range sim.nodes {
		if n.Voter && sim.current.contains(n.Ordinal) && !s.Ordinals.contains(n.Ordinal) {
			fail("scale-down deletes the pod of a voter")
		}
	}
	sim.current = s.Ordinals
	return s
}

// runScenario applies change and appends each step to the transcript until the cluster converges.
func (sim *simulator) runScenario(event string, change func()) {
	fmt.Fprintf(&sim.transcript, "%s\n", event)
	change()
	last := ""
	for range 100 {
		s := sim.applyNextStep()
		line := fmt.Sprintf("  %-28s %s\n", sim.formatNodes(), describeStep(s))
		if line != last {
			sim.transcript.WriteString(line)
			last = line
		}
		if s.Converged {
			return
		}
		sim.tick()
	}
}

func describeStep(s Step) string {
	switch {
	case s.Converged:
		return "converged"
	case s.Action != NoAction:
		return string(s.Action) + ": " + s.Message
	}
	return s.Message
}

// formatNodes prints one character per node: L leader, v voter, j joining, x not ready, r ready but
// not a Raft peer, - no pod.
func (sim *simulator) formatNodes() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d pods ", sim.current.Size)
	for _, i := range slices.Sorted(maps.Keys(sim.nodes)) {
		switch n := sim.nodes[i]; {
		case n.Leader:
			b.WriteByte('L')
		case n.Voter && n.Healthy:
			b.WriteByte('v')
		case n.HasPod && n.Peer:
			b.WriteByte('j')
		case n.HasPod && n.Ready:
			b.WriteByte('r')
		case n.HasPod:
			b.WriteByte('x')
		default:
			b.WriteByte('-')
		}
	}
	return b.String()
}
