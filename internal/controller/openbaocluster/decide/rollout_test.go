package decide

import (
	"errors"
	"testing"
)

// newRolloutState returns three healthy voters on the last good revision while another revision is
// desired. Node 0 is the leader.
func newRolloutState() State {
	s := State{Desired: Range{0, 3}, Current: Range{0, 3}, HasLeader: true, Unproven: true}
	for i := range 3 {
		s.Nodes = append(s.Nodes, Node{
			Ordinal: i, HasPod: true, HasVolume: true, Ready: true, Stable: true, Outdated: true, LastGood: true,
			Peer: true, Voter: true, Healthy: true, Leader: i == 0,
		})
	}
	return s
}

func (s *State) update(i int) {
	s.Nodes[i].Updated, s.Nodes[i].Outdated, s.Nodes[i].LastGood = true, false, false
}

func (s *State) crash(i int) {
	s.Nodes[i].Ready, s.Nodes[i].Stable, s.Nodes[i].Healthy = false, false, false
}

func (s *State) evict(i int) {
	s.crash(i)
	s.Nodes[i].Terminating = true
}

func (s *State) loseLeader() {
	s.HasLeader = false
	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.Peer, n.Voter, n.Healthy, n.Leader = false, false, false, false
	}
}

func TestUnprovenRevisionCostsAtMostOneVoter(t *testing.T) {
	voters := Templates{Voters: true}
	for name, c := range map[string]struct {
		arrange       func(*State)
		current, want Templates
		action        Action
		ordinal       int
	}{
		"a standby goes first": {arrange: func(*State) {}, action: Restart, ordinal: 2, want: voters},
		"a read replica precedes the voters": {
			arrange: func(s *State) { s.ReadReplicas = []Node{{HasPod: true, Ready: true, Outdated: true}} },
			action:  RestartReplica, want: Templates{ReadReplicas: true},
		},
		"a missing read replica delays the voters":    {arrange: func(s *State) { s.DesiredReadReplicas = 1 }},
		"the requested pod does not exist yet":        {arrange: func(s *State) { s.evict(2) }, current: voters, want: voters},
		"a second pod is evicted in the meantime":     {arrange: func(s *State) { s.evict(2); s.evict(1) }, current: voters},
		"an evicted pod keeps the last good revision": {arrange: func(s *State) { s.evict(1) }},
		"a pod is evicted after the update failed": {
			arrange: func(s *State) { s.update(2); s.crash(2); s.evict(1) }, current: voters,
		},
		"the leader crashes after the update failed": {
			arrange: func(s *State) { s.update(2); s.crash(2); s.crash(0); s.loseLeader() },
		},
		"an old voter crashes during blue/green":   {arrange: func(s *State) { s.Desired.Start = 3; s.crash(0); s.loseLeader() }},
		"the updated pod has the wrong version":    {arrange: func(s *State) { s.update(2); s.Nodes[2].Unverified = true }},
		"a crashed container gets time to restart": {arrange: func(s *State) { s.crash(1); s.Nodes[1].Starting = true }},
		"restarts are blocked":                     {arrange: func(s *State) { s.Blocked = "the seal key is missing" }, current: voters},
		"a second failed pod is rolled back": {
			arrange: func(s *State) { s.update(2); s.crash(2); s.update(1); s.crash(1); s.loseLeader() },
			action:  Restart, ordinal: 2,
		},
		"a rejected revision is rolled back": {
			arrange: func(s *State) { s.update(2); s.update(1); s.Rejected = true },
			action:  Restart, ordinal: 2,
		},
		"a rejected revision is rolled back without a leader": {
			arrange: func(s *State) { s.update(2); s.update(1); s.loseLeader(); s.Rejected, s.ElectionStalled = true, true },
			action:  Restart, ordinal: 2,
		},
		"a rollback waits for the previous node": {arrange: func(s *State) { s.update(0); s.update(1); s.crash(2); s.Rejected = true }},
		"one pod keeps a rejected revision":      {arrange: func(s *State) { s.update(1); s.Rejected = true }},
		"a rejected revision is not retried":     {arrange: func(s *State) { s.Rejected = true }},
		"the update repairs an outage": {
			arrange: func(s *State) { s.update(2); s.crash(1); s.crash(0); s.loseLeader() },
			action:  Restart, ordinal: 1, want: voters,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRolloutState()
			c.arrange(&s)
			step := Next(s)
			if step.Action != c.action || step.Ordinal != c.ordinal {
				t.Errorf("step = %+v, want action %q for node %d", step, c.action, c.ordinal)
			}
			if got := NextTemplates(s, step, c.current); got != c.want {
				t.Errorf("templates = %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestRevertRestartsReadyVoterThatCannotLead(t *testing.T) {
	for stalled, want := range map[bool]Action{false: NoAction, true: Restart} {
		only := Node{HasPod: true, HasVolume: true, Ready: true, Stable: true, Outdated: true}
		s := State{Desired: Range{0, 1}, Current: Range{0, 1}, ElectionStalled: stalled, Nodes: []Node{only}}
		if got := Next(s); got.Action != want {
			t.Errorf("election stalled = %t: step = %+v, want action %q", stalled, got, want)
		}
	}
}

func TestUpgradeValidatesImageTag(t *testing.T) {
	for image, want := range map[string]error{
		"openbao/openbao:2.6.2":                     errImageMismatch,
		"mirror.example/openbao-ubi:2.6.2@sha256:0": errImageMismatch,
		"openbao/openbao:2.7.2-arm64":               nil,
		"mirror.example/openbao@sha256:0":           nil,
		"mirror.example/openbao-custom:1.0.0":       nil,
	} {
		if err := (Upgrade{From: "2.7.2", To: "2.7.2", Voters: 3, Image: image}).Validate(); !errors.Is(err, want) {
			t.Errorf("%s: Validate() = %v, want %v", image, err, want)
		}
	}
}
