package framework

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
)

// OpenBaoCluster is a Raft cluster with one active server and standbys that forward requests to it.
// Methods that start, stop or seal its servers must not run concurrently with each other.
type OpenBaoCluster struct {
	nodes []*OpenBao
}

// clusterRaftMultiplier lets a leader stall for one second without losing leadership, at the cost
// of elections that take 2 to 4 seconds. A multiplier of 1 tolerates only half a second, which a
// busy machine can exceed.
const clusterRaftMultiplier = 2

// StartOpenBaoCluster starts size servers in subdirectories of Dir and configures the cluster like
// StartOpenBao. The servers share the CA, audit log, JWT issuer and role. NoSetup is not supported.
func StartOpenBaoCluster(ctx context.Context, size int, o OpenBaoOptions) (*OpenBaoCluster, error) {
	if size < 1 || o.NoSetup {
		return nil, errors.New("a cluster requires at least one server and does not support NoSetup")
	}
	o.raftMultiplier = clusterRaftMultiplier
	dir := o.Dir
	o.Dir = filepath.Join(dir, "node-1")
	first, err := StartOpenBao(ctx, o)
	if err != nil {
		return nil, err
	}
	c := &OpenBaoCluster{nodes: []*OpenBao{first}}
	first.clustered = true
	// Autopilot promotes a new server to voter after it has been healthy for this long.
	autopilot := map[string]any{"server_stabilization_time": "200ms"}
	if err := first.Root().Do(ctx, http.MethodPost, "sys/storage/raft/autopilot/configuration", autopilot, nil); err != nil {
		return nil, errors.Join(fmt.Errorf("configuring the cluster: %w", err), c.Stop())
	}
	for i := 2; i <= size; i++ {
		if err := c.addVoter(ctx, fmt.Sprintf("node-%d", i), dir); err != nil {
			return nil, errors.Join(err, c.Stop())
		}
	}
	if err := c.WaitStable(ctx); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// addVoter starts a server, joins it to the cluster and waits until it is a voter.
func (c *OpenBaoCluster) addVoter(ctx context.Context, id, dir string) error {
	first := c.nodes[0]
	o := first.options
	o.Dir = filepath.Join(dir, id)
	b, err := newOpenBao(o)
	if err != nil {
		return err
	}
	b.nodeID, b.clustered = id, true
	b.unsealKey, b.issuer, b.role, b.audit = first.unsealKey, first.issuer, first.role, first.audit
	if err := withPorts(2, func(ports []int) error { b.ports = ports; return b.launch(ctx) }); err != nil {
		return err
	}
	c.nodes = append(c.nodes, b)
	return joinCluster(ctx, first, b)
}

// joinCluster joins the uninitialized server b to the leader's cluster and waits until it is a voter.
func joinCluster(ctx context.Context, leader, b *OpenBao) error {
	ca, err := os.ReadFile(leader.CAFile())
	if err != nil {
		return fmt.Errorf("reading the CA for the join: %w", err)
	}
	in := map[string]any{
		"leader_api_addr": leader.Address(), "leader_ca_cert": string(ca), "leader_tls_servername": OpenBaoServerName,
	}
	// Retry, because the join request can time out on a busy machine.
	err = waitUntil(ctx, b.process(), b.nodeID+" has joined the cluster", func(ctx context.Context) error {
		return b.Root().Do(ctx, http.MethodPost, "sys/storage/raft/join", in, nil)
	})
	if err != nil {
		return err
	}
	b.mu.Lock()
	b.root = b.root.WithToken(leader.Root().token)
	b.mu.Unlock()
	if err := b.Unseal(ctx); err != nil {
		return err
	}
	return waitForVoter(ctx, leader, b)
}

// waitForVoter waits until b is a voter. Until then, losing another server could break quorum.
func waitForVoter(ctx context.Context, leader, b *OpenBao) error {
	return waitUntil(ctx, b.process(), b.nodeID+" is a voter", func(ctx context.Context) error {
		var response struct {
			Config struct {
				Servers []struct {
					ID    string `json:"node_id"`
					Voter bool   `json:"voter"`
				} `json:"servers"`
			} `json:"config"`
		}
		if err := leader.Root().requestData(ctx, http.MethodGet, "sys/storage/raft/configuration", nil, &response); err != nil {
			return err
		}
		for _, s := range response.Config.Servers {
			if s.ID == b.nodeID && s.Voter {
				return nil
			}
		}
		return errors.New("the server is not a voter yet")
	})
}

// Nodes returns the servers in the order in which they joined. Each can be stopped, killed, sealed
// and started independently.
func (c *OpenBaoCluster) Nodes() []*OpenBao { return c.nodes }

// Leader waits for an active server and returns it. Send administrative requests to the leader,
// because a standby cannot forward them right after a leader change.
func (c *OpenBaoCluster) Leader(ctx context.Context) (*OpenBao, error) {
	var leader *OpenBao
	err := waitUntil(ctx, nil, "one server of the cluster is active", func(ctx context.Context) (err error) {
		leader, err = c.findLeader(ctx)
		return err
	})
	return leader, err
}

// findLeader returns the first server that reports itself as active.
func (c *OpenBaoCluster) findLeader(ctx context.Context) (*OpenBao, error) {
	for _, b := range c.nodes {
		if _, exited := b.process().ExitCode(); exited {
			continue
		}
		if status, err := b.probeHealth(ctx); err == nil && status == http.StatusOK {
			return b, nil
		}
	}
	return nil, errors.New("no server is active")
}

// StepDown makes the active server give up leadership. The server responds before it does so.
func (b *OpenBao) StepDown(ctx context.Context) error {
	if err := b.Root().Do(ctx, http.MethodPut, "sys/step-down", nil, nil); err != nil {
		return fmt.Errorf("stepping down: %w", err)
	}
	return nil
}

// RemovePeer removes b from the Raft configuration. The server keeps running, appears healthy and
// serves stale reads. See "Stale reads" in docs/design/openbao.md.
func (c *OpenBaoCluster) RemovePeer(ctx context.Context, b *OpenBao) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	return leader.Root().Do(ctx, http.MethodPost, "sys/storage/raft/remove-peer", map[string]any{"server_id": b.nodeID}, nil)
}

// RejoinPeer deletes the data of a removed peer and joins it to the cluster at the same address.
func (c *OpenBaoCluster) RejoinPeer(ctx context.Context, b *OpenBao) error {
	b.Kill()
	data := filepath.Join(b.options.Dir, "data")
	if err := errors.Join(os.RemoveAll(data), os.Mkdir(data, 0o700)); err != nil {
		return fmt.Errorf("deleting the data of %s: %w", b.nodeID, err)
	}
	if err := b.launch(ctx); err != nil {
		return err
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	return joinCluster(ctx, leader, b)
}

// probeHealth calls healthStatus with a short timeout, because a test may have suspended the
// server.
func (b *OpenBao) probeHealth(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	return b.healthStatus(ctx)
}

// Elections returns how many times a server has become active, according to the logs. On a busy
// machine, CPU starvation can cause elections that the test did not trigger.
func (c *OpenBaoCluster) Elections() (int, error) {
	n := 0
	for _, b := range c.nodes {
		log, err := os.ReadFile(filepath.Join(b.options.Dir, logFile))
		if err != nil {
			return 0, fmt.Errorf("reading the log of %s: %w", b.nodeID, err)
		}
		n += bytes.Count(log, []byte("acquired lock, enabling active operation"))
	}
	return n, nil
}

// WaitStable waits until every running, unsealed server knows the leader and can forward requests
// to it.
func (c *OpenBaoCluster) WaitStable(ctx context.Context) error {
	return waitUntil(ctx, nil, "all servers of the cluster know the leader", func(ctx context.Context) error {
		// The leader can change during the wait.
		leader, err := c.findLeader(ctx)
		if err != nil {
			return err
		}
		for _, b := range c.nodes {
			status, err := b.probeHealth(ctx)
			if err != nil || status != http.StatusOK && status != http.StatusTooManyRequests {
				continue
			}
			var response struct {
				Leader string `json:"leader_address"`
			}
			if err := b.Root().WithToken("").Do(ctx, http.MethodGet, "sys/leader", nil, &response); err != nil {
				return err
			}
			if response.Leader != leader.Address() {
				return fmt.Errorf("%s does not report the current leader", b.nodeID)
			}
			// A standby that knows the leader but is not yet connected to it returns a redirect.
			if err := b.Root().Do(ctx, http.MethodGet, "auth/token/lookup-self", nil, nil); err != nil {
				return fmt.Errorf("%s cannot forward requests: %w", b.nodeID, err)
			}
		}
		return nil
	})
}

// Stop stops all servers in reverse order of joining.
func (c *OpenBaoCluster) Stop() error {
	var errs []error
	for i := len(c.nodes) - 1; i >= 0; i-- {
		errs = append(errs, c.nodes[i].Stop())
	}
	return errors.Join(errs...)
}

// Logs returns the last log lines of each server.
func (c *OpenBaoCluster) Logs() string {
	var all strings.Builder
	for _, b := range c.nodes {
		fmt.Fprintf(&all, "--- %s\n%s\n", b.nodeID, LastLines(b.Logs(), 25))
	}
	return all.String()
}

// StartBalancer starts a load balancer that checks sys/health and distributes connections across
// all unsealed servers, including standbys.
func (c *OpenBaoCluster) StartBalancer() (*Balancer, error) {
	backends := make([]Backend, len(c.nodes))
	for i, b := range c.nodes {
		backends[i] = Backend{
			Address: loopbackAddress(b.ports[0]),
			Healthy: func(ctx context.Context) bool {
				status, err := b.healthStatus(ctx)
				return err == nil && (status == http.StatusOK || status == http.StatusTooManyRequests)
			},
		}
	}
	return startBalancer(backends...)
}

// StartBalancer starts a load balancer without health checks in front of the server.
func (b *OpenBao) StartBalancer() (*Balancer, error) {
	return startBalancer(Backend{Address: loopbackAddress(b.ports[0])})
}
