package openbao

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
)

// Health is the result of an unauthenticated sys/health request.
type Health struct {
	// FromOpenBao reports whether the response had OpenBao's format. A proxy that blocks sys/health
	// may respond instead, in which case Initialized, Sealed and Standby are unknown.
	FromOpenBao bool
	// Initialized, Sealed and Standby are the server's state. A standby forwards or redirects
	// requests.
	Initialized, Sealed, Standby bool
	// ClusterID is empty if the server is sealed or uninitialized.
	ClusterID string
	// Status is the HTTP status code of the response.
	Status int
	// Date is the response's Date header, which has one-second resolution, or zero if it is absent.
	// RequestTime and ResponseTime are the local times just before and after the server generated
	// it.
	Date, RequestTime, ResponseTime time.Time
	// CertificateExpiry is the earliest expiry among the leaf and intermediate certificates of the
	// verified chain. CAExpiry is the expiry of its root in openbao.caCertFile. New connections
	// fail after either. If there are several verified chains, the one that stays valid longest is
	// used. Each is the earliest among the servers that responded, and zero over plain HTTP.
	CertificateExpiry, CAExpiry time.Time
	// CertificateLifetime and CALifetime are the total validity periods of those certificates.
	CertificateLifetime, CALifetime time.Duration
	// UnavailableAddresses is a comma-separated list of "address (reason)" for display. It is set
	// only if at least one other address is available.
	UnavailableAddresses string
}

// Health queries sys/health on all addresses and returns the result of the first available one.
// Addresses that do not respond within the hedge delay after the first response are reported as
// unavailable. The doctor command uses it (docs/design/config-and-cli.md), as does a node without
// saved state that needs OpenBao's clock.
//
// The request carries no token and no namespace, because the path exists only in the root
// namespace. It bypasses the circuit breaker and the observer.
//
// Any final HTTP response is a success, except for a redirect or a 5xx that did not come from
// OpenBao, such as a load balancer's. Errors are the same as for Call.
func (c *Conn) Health(ctx context.Context) (Health, error) {
	info := callInfo{op: healthRead, callerCtx: ctx, timeout: c.timeout, start: time.Now()}
	targets, err := c.addresses.allTargets(ctx)
	if len(targets) == 0 {
		return Health{}, info.transportFailure(err)
	}
	results, errs := make([]Health, len(targets)), make([]error, len(targets))
	queryCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	for i, t := range targets {
		wg.Go(func() {
			results[i], errs[i] = c.queryHealth(queryCtx, info, t)
			switch {
			case errs[i] == nil:
				time.AfterFunc(c.hedgeDelay, cancel) // grace period for the other addresses
			case queryCtx.Err() != nil && contextError(ctx) == nil:
				errs[i] = fault.New(fault.TimedOut, info.op.Description(), "", "")
			}
		})
	}
	wg.Wait()
	isAvailable := func(i int) bool { return errs[i] == nil && !results[i].Sealed }
	preferred := 0
	var unavailable []string
	for i, t := range targets {
		if isAvailable(i) && !isAvailable(preferred) || errs[i] == nil && errs[preferred] != nil {
			preferred = i
		}
		if !isAvailable(i) {
			unavailable = append(unavailable, t.displayName()+" ("+unavailableReason(errs[i])+")")
		}
	}
	for _, host := range c.addresses.unresolvedHosts() {
		unavailable = append(unavailable, host+" ("+fault.DNSFailed.Text()+")")
	}
	for _, other := range results {
		results[preferred].adoptEarlierExpiry(other)
	}
	if isAvailable(preferred) {
		results[preferred].UnavailableAddresses = strings.Join(unavailable, ", ")
	}
	return results[preferred], errs[preferred]
}

// adoptEarlierExpiry takes the certificate times of another server if they end earlier. Each server
// may have its own certificate.
func (h *Health) adoptEarlierExpiry(other Health) {
	if !other.CertificateExpiry.IsZero() && other.CertificateExpiry.Before(h.CertificateExpiry) {
		h.CertificateExpiry, h.CertificateLifetime = other.CertificateExpiry, other.CertificateLifetime
	}
	if !other.CAExpiry.IsZero() && other.CAExpiry.Before(h.CAExpiry) {
		h.CAExpiry, h.CALifetime = other.CAExpiry, other.CALifetime
	}
}

// ClusterIDs returns the cluster ID that each address reports, or "" if it reports none. Once a
// majority of the addresses agrees, the others have only the hedge delay to respond. With a single
// address there is nothing to compare, and the result is empty.
func (c *Conn) ClusterIDs(ctx context.Context) map[Server]string {
	targets, _ := c.addresses.allTargets(ctx) // later requests report a DNS failure
	if len(targets) < 2 {
		return nil
	}
	info := callInfo{op: healthRead, callerCtx: ctx, timeout: c.timeout, start: time.Now()}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ids, votes := map[Server]string{}, map[string]int{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, t := range targets {
		wg.Go(func() {
			h, _ := c.queryHealth(ctx, info, t)
			mu.Lock()
			defer mu.Unlock()
			ids[Server{c, t}] = h.ClusterID
			if votes[h.ClusterID]++; h.ClusterID != "" && 2*votes[h.ClusterID] > len(targets) {
				time.AfterFunc(c.hedgeDelay, cancel)
			}
		})
	}
	wg.Wait()
	return ids
}

// unavailableReason describes why an address is unavailable. A nil error means that it is sealed.
func unavailableReason(err error) string {
	f, ok := errors.AsType[*fault.Error](err)
	if !ok {
		return fault.Sealed.Text()
	}
	return cmp.Or(f.Detail, f.Cause.Text())
}

// queryHealth queries sys/health on one address.
func (c *Conn) queryHealth(ctx context.Context, info callInfo, t *target) (Health, error) {
	requestCtx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var h Health
	// Read the certificates from the connection. net/http sets Response.TLS only for a *tls.Conn,
	// and dialTLS returns a wrapper.
	requestCtx = httptrace.WithClientTrace(requestCtx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		if conn, ok := got.Conn.(interface{ ConnectionState() tls.ConnectionState }); ok {
			server, root := limitingCertificates(conn.ConnectionState().VerifiedChains)
			h.CertificateExpiry, h.CertificateLifetime = server.NotAfter, server.NotAfter.Sub(server.NotBefore)
			h.CAExpiry, h.CALifetime = root.NotAfter, root.NotAfter.Sub(root.NotBefore)
		}
	}})
	h.RequestTime = time.Now()
	resp, err := t.transport.RoundTrip(c.newHealthRequest(requestCtx, t))
	if err != nil {
		return Health{}, info.transportFailure(err)
	}
	defer resp.Body.Close()
	h.ResponseTime, h.Status = time.Now(), resp.StatusCode
	h.Date, _ = http.ParseTime(resp.Header.Get("Date"))
	if resp.StatusCode < 200 || resp.StatusCode >= 300 && resp.StatusCode < 400 {
		return Health{}, info.statusFailure(resp.StatusCode, nil)
	}
	body, err := readAll(resp.Body, maxErrorBytes)
	switch {
	case errors.Is(err, errTooLarge): // too large to be an OpenBao health response
	case err != nil:
		return Health{}, info.transportFailure(err)
	default:
		h.parseState(body)
	}
	if resp.StatusCode >= 500 && !h.FromOpenBao {
		return Health{}, info.statusFailure(resp.StatusCode, nil)
	}
	return h, nil
}

func (c *Conn) newHealthRequest(ctx context.Context, t *target) *http.Request {
	u := c.base.JoinPath("v1", "sys", "health")
	// Request status 200 for every server state, so that no state looks like a failed request.
	u.RawQuery = "standbyok=true&perfstandbyok=true&sealedcode=200&uninitcode=200"
	return (&http.Request{
		Method: http.MethodGet, URL: u, Host: t.host,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{"User-Agent": {"bao-kms-provider"}},
	}).WithContext(ctx)
}

// parseState sets the server state if body is an OpenBao health response.
func (h *Health) parseState(body []byte) {
	var state struct {
		Initialized *bool  `json:"initialized"`
		Sealed      *bool  `json:"sealed"`
		Standby     *bool  `json:"standby"`
		ClusterID   string `json:"cluster_id"`
	}
	if json.Unmarshal(body, &state) != nil || state.Initialized == nil || state.Sealed == nil || state.Standby == nil {
		return
	}
	h.FromOpenBao, h.Initialized, h.Sealed, h.Standby = true, *state.Initialized, *state.Sealed, *state.Standby
	h.ClusterID = state.ClusterID
}

// limitingCertificates selects the chain that stays valid longest, and returns its root and the
// non-root certificate that expires first. A self-signed server certificate is returned as both. If
// there is no chain, both are empty certificates.
func limitingCertificates(chains [][]*x509.Certificate) (server, root *x509.Certificate) {
	server, root = new(x509.Certificate), new(x509.Certificate)
	var latestExpiry time.Time
	for _, chain := range chains {
		if len(chain) == 0 {
			continue
		}
		first, last := chain[0], chain[len(chain)-1]
		for _, cert := range chain[:len(chain)-1] {
			first = firstToExpire(first, cert)
		}
		if expiry := firstToExpire(first, last).NotAfter; expiry.After(latestExpiry) {
			latestExpiry, server, root = expiry, first, last
		}
	}
	return server, root
}

func firstToExpire(a, b *x509.Certificate) *x509.Certificate {
	if b.NotAfter.Before(a.NotAfter) {
		return b
	}
	return a
}
