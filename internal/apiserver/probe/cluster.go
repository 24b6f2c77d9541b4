package probe

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/internal/health"
)

// unreachableDelay is how long ReadReadiness skips a server whose request timed out, so that a
// firewall does not slow down a caller that checks often.
const unreachableDelay = 30 * time.Second

// Cluster holds the connections to a cluster's API servers. It is not safe for concurrent use.
type Cluster struct {
	// Entry connects to the server in the kubeconfig. It can be a load balancer, or one of the members.
	Entry *Server

	discoveryErr error
	members      []member
}

// member is an API server that the cluster's objects name.
type member struct {
	name string
	// server is nil if err explains why there is no direct connection.
	server *Server
	err    error
	// skipUntil is set after a request timed out.
	skipUntil time.Time
}

// Discover finds the API servers of the cluster in config. It uses whichever of the control-plane
// Nodes, kubeadm's pods and the EndpointSlice of the kubernetes Service the user may list. It returns
// an error only for an invalid config.
func Discover(ctx context.Context, config *rest.Config) (*Cluster, error) {
	entry, err := Connect(config)
	if err != nil {
		return nil, err
	}
	c := &Cluster{Entry: entry}
	objects, err := entry.ListControlPlane(ctx)
	addresses := objects.FindAddresses(nil)
	if len(addresses) == 0 {
		c.discoveryErr = err
	}
	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		server, err := ConnectDirectly(config, name, addresses[name])
		c.members = append(c.members, member{name: name, server: server, err: err})
	}
	// Of two names for one server, Observe keeps the first. That should be the name of its node.
	slices.SortStableFunc(c.members, func(a, b member) int {
		return rankName(a.name, addresses) - rankName(b.name, addresses)
	})
	return c, nil
}

func rankName(name string, addresses map[string]string) int {
	if addresses[name] == name {
		return 1
	}
	return 0
}

// Result describes all API servers of a cluster.
type Result struct {
	// Servers has one observation for each API server, including those that could not be reached. The
	// server in the kubeconfig has one of its own only if it is not known to be among the others.
	Servers []Observation
	// DiscoveryErr is set if only the server in the kubeconfig is known, because a list request failed.
	DiscoveryErr error
}

// Observe discovers the API servers of the cluster in config, and observes them concurrently. It
// returns an error only for an invalid config.
func Observe(ctx context.Context, config *rest.Config) (Result, error) {
	c, err := Discover(ctx, config)
	if err != nil {
		return Result{}, err
	}
	observations := c.Scrape(ctx)
	var measurements sync.WaitGroup // each goroutine writes one observation and ends with its requests
	for i := range observations {
		measurements.Go(func() { observations[i].measure(ctx) })
	}
	measurements.Wait()
	return Result{observations, c.discoveryErr}, nil
}

// Scrape reads the readiness and the metrics of each API server once. It returns the observations of
// Result.Servers, but reads no object.
func (c *Cluster) Scrape(ctx context.Context) []Observation {
	var entry Observation
	members := make([]Observation, len(c.members))
	var scrapes sync.WaitGroup // each goroutine writes one observation and ends with its requests
	scrapes.Go(func() { entry = c.Entry.scrape(ctx) })
	for i, m := range c.members {
		members[i] = Observation{Node: health.Node{Name: m.name}, Err: m.err}
		if m.server != nil {
			scrapes.Go(func() { members[i] = m.server.scrape(ctx) })
		}
	}
	scrapes.Wait()
	return mergeDuplicates(members, entry)
}

// mergeDuplicates returns one observation for each process.
func mergeDuplicates(members []Observation, entry Observation) []Observation {
	var distinct []Observation
	isDuplicate := func(o Observation) bool {
		return o.snapshot != nil && slices.ContainsFunc(distinct, func(other Observation) bool {
			return other.snapshot != nil && other.snapshot.IsSameProcess(o.snapshot)
		})
	}
	for _, member := range members {
		if !isDuplicate(member) {
			distinct = append(distinct, member)
		}
	}
	isUnreached := func(o Observation) bool { return !o.IsReached() }
	switch {
	case len(distinct) == 0:
	case isDuplicate(entry), entry.snapshot == nil && !slices.ContainsFunc(distinct, isUnreached):
		return distinct
	case len(distinct) == 1 && isUnreached(distinct[0]): // the load balancer has only this backend
		entry.Name = distinct[0].Name
		return []Observation{entry}
	}
	return append(distinct, entry)
}

// ReadReadiness returns the readiness of each API server that answers. The server in the kubeconfig is
// included only if it fails a check that no other one does, or if no other one answers. err is the
// failure of the request to that server.
func (c *Cluster) ReadReadiness(ctx context.Context) (nodes []health.Node, err error) {
	results := make([]*health.Readiness, len(c.members))
	var requests sync.WaitGroup // each goroutine writes one result and one member, and ends with its request
	for i := range c.members {
		requests.Go(func() { results[i] = c.members[i].readReadiness(ctx) })
	}
	entry, err := c.Entry.ReadReadiness(ctx)
	requests.Wait()
	for i, readiness := range results {
		if readiness == nil {
			continue
		}
		nodes = append(nodes, health.Node{Name: c.members[i].name, Readiness: readiness})
		if entry != nil && slices.Equal(entry.FailedChecks, readiness.FailedChecks) {
			entry = nil
		}
	}
	if entry != nil {
		nodes = append(nodes, health.Node{Name: c.Entry.Name, Readiness: entry})
	}
	return nodes, err
}

func (m *member) readReadiness(ctx context.Context) *health.Readiness {
	if m.server == nil || time.Now().Before(m.skipUntil) {
		return nil
	}
	start := time.Now()
	readiness, err := m.server.ReadReadiness(ctx)
	if err != nil && !errors.Is(err, context.Canceled) && time.Since(start) >= dialTimeout/2 {
		m.skipUntil = time.Now().Add(unreachableDelay)
	}
	return readiness
}
