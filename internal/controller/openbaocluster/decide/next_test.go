package decide

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// The golden file records every step of a cluster's lifecycle. Regenerate it with -update.
func TestLifecycle(t *testing.T) {
	sim := newSimulator(t, 1)
	sim.runScenario("Scale up from one voter to three after initialization.", func() { sim.desired.Size = 3 })
	sim.runScenario("Scale up to five voters.", func() { sim.desired.Size = 5 })
	sim.runScenario("Scale down to three voters while node 0 is the leader.", func() { sim.desired.Size = 3 })
	sim.runScenario("Roll out a configuration change.", func() {
		for _, n := range sim.nodes {
			n.Outdated = true
		}
	})
	sim.runScenario("The StatefulSet is manually scaled to 0.", func() { sim.current.Size = 0; sim.tick() })
	sim.runScenario("The machine of node 1 is lost, and its PVC is marked for replacement.", func() {
		sim.loseMachine(sim.nodes[1])
	})
	sim.runScenario("A blue/green upgrade replaces all three voters.", func() {
		sim.desired.Start = 3
		for _, n := range sim.nodes {
			n.Outdated = true
		}
	})
	sim.runScenario("All PVCs are marked for replacement.", func() {
		for _, n := range sim.nodes {
			n.Replace = true
		}
	})
	sim.runScenario("Scale down to one voter.", func() { sim.desired.Size = 1 })
	goldentest.Check(t, "testdata/lifecycle.txt", sim.transcript.String())
}

// Under random events, no step violates the invariants that applyNextStep checks, and the cluster
// converges once the events stop.
func TestNextPreservesQuorumAndConverges(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		sim := newSimulator(t, rapid.IntRange(1, 5).Draw(r, "voters"))
		for range rapid.IntRange(1, 12).Draw(r, "events") {
			node := sim.nodes[rapid.IntRange(0, 13).Draw(r, "node")]
			switch rapid.IntRange(0, 7).Draw(r, "event") {
			case 0:
				sim.desired.Size = rapid.IntRange(1, 7).Draw(r, "desired size")
			case 1:
				for _, n := range sim.nodes {
					n.Outdated = n.HasPod
				}
			case 2:
				if node != nil {
					sim.stopPod(node)
				}
			case 3:
				sim.current.Size = rapid.IntRange(0, 7).Draw(r, "manual scale")
			case 5:
				sim.desired.Start = rapid.SampledFrom([]int{
					sim.current.Start,
					sim.current.end(),
					max(0, sim.current.Start-sim.desired.Size),
				}).Draw(r, "desired start")
			case 4:
				if node != nil && node.HasVolume && sim.hasQuorumWithout(node) {
					sim.loseMachine(node)
				}
			case 6: // The PVC is deleted and remains terminating while the pod exists.
				if node != nil && node.HasPod && !node.Replace {
					node.HasVolume = false
				}
			case 7:
				if node != nil && node.HasVolume && node.Healthy && sim.hasQuorumWithout(node) {
					node.Replace = true
				}
			}
			sim.electLeader()
			for range rapid.IntRange(0, 4).Draw(r, "reconciliations") {
				sim.applyNextStep()
				sim.tick()
			}
		}
		for range 200 {
			for _, n := range sim.nodes { // Simulate the administrator's remedies for deleted PVCs.
				switch {
				case n.HasVolume:
				case n.HasPod:
					sim.desired.Size = max(3, sim.desired.Size)
				case n.Peer && !sim.hasLeader():
					n.HasVolume = true
				}
			}
			if sim.applyNextStep().Converged && sim.current == sim.desired {
				break
			}
			sim.tick()
		}
		if s := Next(sim.state()); !s.Converged || s.Ordinals != sim.desired {
			t.Fatalf("the cluster did not converge: step %+v in state %+v", s, sim.state())
		}
	})
}

func TestInitAction(t *testing.T) {
	const uid = "a"
	for _, c := range []struct {
		name     string
		evidence InitEvidence
		want     InitDecision
	}{
		{"no evidence", InitEvidence{}, Initialize},
		{"crash after writing the marker", InitEvidence{MarkerUID: uid}, Initialize},
		{"crash after the first pod started", InitEvidence{MarkerUID: uid, HasStatefulSet: true, PVCs: []string{"data-bao-0"}}, Initialize},
		{"crash between removing the stanza and updating the status", InitEvidence{HasStatefulSet: true, PVCs: []string{"data-bao-0"}}, Join},
		{"status lost", InitEvidence{HasStatefulSet: true, PVCs: []string{"data-bao-0", "data-bao-1"}}, Join},
		{"re-created with retained volumes", InitEvidence{PVCs: []string{"data-bao-0"}}, Join},
		{"re-created during initialization", InitEvidence{MarkerUID: "b", PVCs: []string{"data-bao-0"}}, Join},
		{"marker restored after initialization", InitEvidence{Initialized: true, MarkerUID: uid, PVCs: []string{"data-bao-0"}}, Join},
		{"namespace deleted", InitEvidence{ReleasedPVs: []string{"pv-1"}}, DataLost},
		{"volumes and StatefulSet deleted", InitEvidence{Initialized: true}, DataLost},
		{"volumes deleted", InitEvidence{Initialized: true, HasStatefulSet: true}, DataLost},
		{"only a marker with a different UID", InitEvidence{MarkerUID: "b"}, Initialize},
		{"StatefulSet without volumes", InitEvidence{HasStatefulSet: true}, Join},
	} {
		c.evidence.UID = uid
		if got, message := InitAction(c.evidence); got != c.want || message == "" {
			t.Errorf("%s: InitAction() = %v (%s), want %v", c.name, got, message, c.want)
		}
	}
}

// If the new StatefulSet had different ordinals, Kubernetes would delete all orphaned pods
// simultaneously.
func TestRecreatedStatefulSetCoversRunningPods(t *testing.T) {
	s := State{Desired: Range{0, 3}, HasLeader: true}
	for i := range 3 {
		s.Nodes = append(s.Nodes, Node{
			Ordinal:   3 + i,
			HasPod:    true,
			Ready:     true,
			Stable:    true,
			HasVolume: true,
			Peer:      true,
			Voter:     true,
			Healthy:   true,
			Leader:    i == 0,
		})
	}
	if got := Next(s).Ordinals; got != (Range{3, 3}) {
		t.Errorf("ordinals = %+v, want start 3 and size 3", got)
	}
}

// The wait would add ten seconds to the creation of every cluster.
func TestFirstVoterNeedNotBeStableToScaleUp(t *testing.T) {
	first := Node{HasPod: true, HasVolume: true, Ready: true, Peer: true, Voter: true, Healthy: true, Leader: true}
	s := State{Desired: Range{0, 3}, Current: Range{0, 1}, HasLeader: true, Nodes: []Node{first}}
	if got := Next(s); got.Ordinals != s.Desired {
		t.Errorf("step = %+v, want all nodes to be added", got)
	}
	s.Nodes[0].Outdated = true
	if got := Next(s); got.Action != NoAction || got.Ordinals != s.Current {
		t.Errorf("step for an outdated voter = %+v, want a wait", got)
	}
}

// A deleted PVC keeps its data only as long as its pod exists.
func TestOnlyVoterWithDeletedPVCIsNotRestarted(t *testing.T) {
	for _, ready := range []bool{true, false} {
		only := Node{HasPod: true, Ready: ready, Stable: ready, Outdated: true, Peer: ready, Voter: ready, Healthy: ready, Leader: ready}
		s := State{Desired: Range{0, 1}, Current: Range{0, 1}, HasLeader: ready, Nodes: []Node{only}}
		if got := Next(s); got.Action != NoAction || got.Converged {
			t.Errorf("ready = %t: step = %+v, want a wait", ready, got)
		}
		if s.Desired.Size = 3; ready && Next(s).Ordinals.Size != 3 {
			t.Error("the cluster did not scale up to replicate the data")
		}
	}
}

// The node would restart with an empty volume, and the remaining voter could not elect a leader for
// it to join.
func TestOneOfTwoVotersWithDeletedPVCIsNotRestarted(t *testing.T) {
	s := State{Desired: Range{0, 2}, Current: Range{0, 2}, HasLeader: true}
	for i := range 2 {
		s.Nodes = append(s.Nodes, Node{
			Ordinal:   i,
			HasPod:    true,
			Ready:     true,
			Stable:    true,
			Outdated:  i == 1,
			HasVolume: i == 0,
			Peer:      true,
			Voter:     true,
			Healthy:   true,
			Leader:    i == 0,
		})
	}
	if got := Next(s); got.Action != NoAction || got.Converged {
		t.Errorf("step = %+v, want a wait", got)
	}
}

// A read replica on a lost machine blocks all restarts, so the message must include the remedy.
func TestStuckReadReplicaMessageIncludesRemedy(t *testing.T) {
	voter := Node{
		HasPod:    true,
		Ready:     true,
		Stable:    true,
		Outdated:  true,
		HasVolume: true,
		Peer:      true,
		Voter:     true,
		Healthy:   true,
		Leader:    true,
	}
	s := State{
		Desired:      Range{0, 1},
		Current:      Range{0, 1},
		HasLeader:    true,
		Nodes:        []Node{voter},
		ReadReplicas: []Node{{HasPod: true, Terminating: true}},
	}
	if got := Next(s).Message; !strings.Contains(got, "kms.baokms.io/replace=yes") {
		t.Errorf("message %q does not mention the replace annotation", got)
	}
}
