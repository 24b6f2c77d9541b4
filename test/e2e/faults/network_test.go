package faults

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

type networkFault string

const (
	partition       networkFault = "partition"
	slowDNS         networkFault = "slow DNS"
	wrongStatus     networkFault = "wrong status"
	foreignBackend  networkFault = "foreign server behind the address"
	foreignBalanced networkFault = "foreign server in the load balancer"
	foreignDNS      networkFault = "foreign server in DNS"
)

// dnsDelay exceeds the default openbao.timeout.
const dnsDelay = 3 * time.Second

var (
	networkFaults = []networkFault{partition, slowDNS, wrongStatus, foreignBackend, foreignBalanced, foreignDNS}
	wrongStatuses = []int{200, 307, 400, 403, 404, 412, 429, 500, 503}

	regularIP = netip.MustParseAddr("127.0.0.1")
	foreignIP = netip.MustParseAddr("127.0.0.2")
)

// route is the path from one provider to one server: a DNS name, a TCP load balancer and an HTTPS
// proxy. Providers share no routes, so each has its own view of the cluster.
type route struct {
	address         string
	balancer        *framework.Balancer
	server, foreign http.HandlerFunc

	// mu guards the fields below.
	mu     sync.Mutex
	active map[networkFault]bool
	// hits counts the requests and DNS queries that each fault has affected.
	hits   map[networkFault]int
	status int
}

func (f *fixture) startRoute(name string, server, foreign http.HandlerFunc) *route {
	r := &route{server: server, foreign: foreign, active: map[networkFault]bool{}, hits: map[networkFault]int{}}
	proxy := testenv.Proxy(f.t, f.foreign.CA(), func(w http.ResponseWriter, request *http.Request) { r.selectHandler()(w, request) })
	balancer, err := proxy.StartBalancer()
	r.balancer = testenv.Balancer(f.t, balancer, err)
	u, err := url.Parse(balancer.Address())
	must.Succeed(f.t, err)
	testenv.ProxyAt(f.t, f.foreign.CA(), net.JoinHostPort(foreignIP.String(), u.Port()), foreign)
	f.dns.register(name, r.resolve)
	r.address = "https://" + net.JoinHostPort(name, u.Port())
	return r
}

// inject adds a fault to the route. Only wrongStatus uses status.
func (r *route) inject(fault networkFault, status int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if fault == partition && !r.active[partition] {
		r.balancer.Pause()
	}
	if fault == wrongStatus {
		r.status = status
	}
	r.active[fault] = true
}

func (r *route) repair() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.active[partition] {
		r.balancer.Resume()
		r.hits[partition] = r.balancer.Stalls()
	}
	clear(r.active)
}

// isUsable reports whether all requests reach the intended server. Slow DNS only delays them.
func (r *route) isUsable() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.active) == 0 || len(r.active) == 1 && r.active[slowDNS]
}

func (r *route) countHits(fault networkFault) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hits[fault]
}

// triggerFault reports whether fault is active, and counts a hit if so. The caller must hold mu.
func (r *route) triggerFault(fault networkFault) bool {
	if r.active[fault] {
		r.hits[fault]++
	}
	return r.active[fault]
}

func (r *route) selectHandler() http.HandlerFunc {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.triggerFault(wrongStatus):
		return framework.RespondWithStatus(r.status)
	case r.triggerFault(foreignBackend):
		return r.foreign
	case r.triggerFault(foreignBalanced) && r.hits[foreignBalanced]%5 < 3:
		// Consecutive requests let a login and the following request reach the same server.
		return r.foreign
	}
	return r.server
}

func (r *route) resolve() netip.Addr {
	r.mu.Lock()
	isSlow, isForeign := r.triggerFault(slowDNS), r.triggerFault(foreignDNS)
	r.mu.Unlock()
	if isSlow {
		time.Sleep(dnsDelay)
	}
	if isForeign {
		return foreignIP
	}
	return regularIP
}
