package openbao

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/testutil/certtest"
	"github.com/baokms/baokms/internal/testutil/poll"
)

// simulateHostDown makes connection attempts to hostPort time out, by filling a listener's accept
// queue.
func simulateHostDown(t *testing.T, hostPort string) {
	t.Helper()
	address := netip.MustParseAddrPort(hostPort)
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	if err := unix.Bind(fd, &unix.SockaddrInet4{Port: int(address.Port()), Addr: address.Addr().As4()}); err != nil {
		t.Fatal(err)
	}
	if err := unix.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		conn, err := net.DialTimeout("tcp", hostPort, 50*time.Millisecond)
		if err != nil {
			return
		}
		t.Cleanup(func() { conn.Close() })
	}
	t.Fatal("could not fill the accept queue")
}

// simulateFrozenProcess lets the kernel accept connections to hostPort but never reads from them.
func simulateFrozenProcess(t *testing.T, hostPort string) {
	t.Helper()
	l, err := net.Listen("tcp", hostPort)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
}

// fakeDNSServer responds to A queries over UDP unless dropQueries is set.
type fakeDNSServer struct {
	conn        net.PacketConn
	addresses   []string
	dropQueries atomic.Bool
	queries     atomic.Int32
}

// startDNSServer starts a fakeDNSServer and uses it as the default resolver until the test ends.
func startDNSServer(t *testing.T, addresses ...string) *fakeDNSServer {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	s := &fakeDNSServer{conn: conn, addresses: addresses}
	go s.serve()
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
	return s
}

func (s *fakeDNSServer) serve() {
	buffer := make([]byte, 512)
	for {
		n, from, err := s.conn.ReadFrom(buffer)
		if err != nil {
			return
		}
		s.queries.Add(1)
		var m dnsmessage.Message
		if s.dropQueries.Load() || m.Unpack(buffer[:n]) != nil {
			continue
		}
		m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
		for _, a := range s.addresses {
			if m.Questions[0].Type == dnsmessage.TypeA {
				m.Answers = append(m.Answers, dnsmessage.Resource{
					Header: dnsmessage.ResourceHeader{Name: m.Questions[0].Name, Class: dnsmessage.ClassINET},
					Body:   &dnsmessage.AResource{A: netip.MustParseAddr(a).As4()},
				})
			}
		}
		if response, err := m.Pack(); err == nil {
			_, _ = s.conn.WriteTo(response, from)
		}
	}
}

// withHostname replaces the IP address in o with a host name. It also returns the port.
func withHostname(o Options) (Options, string) {
	_, port, _ := net.SplitHostPort(strings.TrimPrefix(o.Addresses[0], "https://"))
	o.Addresses = []string{"https://bao.example.net:" + port}
	return o, port
}

// Calls succeed although the name resolves to dead hosts and the DNS server later stops responding.
func TestFailoverSkipsDeadResolvedAddresses(t *testing.T) {
	o, port := withHostname(startServer(t, echoHandler))
	simulateHostDown(t, "127.0.0.2:"+port)
	simulateFrozenProcess(t, "127.0.0.3:"+port)
	s := startDNSServer(t, "127.0.0.2", "127.0.0.3", "127.0.0.1")
	c := newHedgingConn(t, o)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if got, err := callEncrypt(t, c); err != nil || got != canaryBody {
				t.Errorf("Call() = %q, %v; want the server's response", got, err)
			}
		})
	}
	wg.Wait()

	// The working address stays preferred during a DNS outage.
	s.dropQueries.Store(true)
	requests := s.queries.Load()
	poll.Until(t, "another DNS lookup", func() bool {
		if _, err := callEncrypt(t, c); err != nil {
			t.Fatal(err)
		}
		if first, _, _ := c.addresses.nextTarget(nil); first.address.String() != "127.0.0.1:"+port {
			t.Fatalf("preferred address = %v, want 127.0.0.1:%s", first.address, port)
		}
		return s.queries.Load() != requests
	})
	if _, err := callEncrypt(t, c); err != nil {
		t.Errorf("Call failed during the DNS outage: %v", err)
	}
}

// A lookup can take longer than a request, because the resolver waits 5s for each unresponsive name
// server. Later requests must be able to use its result.
func TestDNSLookupOutlivesRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newConn(t, Options{Addresses: []string{"http://bao.example.net"}, Timeout: time.Second})
		c.addresses.resolve = func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
			time.Sleep(2500 * time.Millisecond)
			return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, ctx.Err()
		}
		c.addresses.newTarget = func(host string, address netip.AddrPort) *target {
			return &target{host: host, address: address, transport: &handlerTransport{echoHandler}}
		}
		for range 2 {
			_, err := callEncrypt(t, c)
			assertFault(t, err, fault.DNSFailed, "openbao.address")
		}
		if _, err := callEncrypt(t, c); err != nil {
			t.Error(err)
		}
		time.Sleep(lookupTimeout) // let the background lookup finish
	})
}

// startCluster starts one HTTPS server per handler and returns options that list all of them.
func startCluster(t *testing.T, handlers ...http.HandlerFunc) Options {
	t.Helper()
	ca := certtest.NewCA()
	o := Options{CAFile: writeCAFile(t, ca), ServerName: "bao.test", Timeout: poll.Timeout}
	for _, handler := range handlers {
		o.Addresses = append(o.Addresses, startServerWithTLS(t, ca, serverTLSConfig(ca), handler).Addresses...)
	}
	return o
}

// errorHandler responds with an error in OpenBao's format.
func errorHandler(status int, text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, `{"errors":[`+strconv.Quote(text)+`]}`)
	}
}

// Every error causes a failover, except for a raised minimum, which a stale server would ignore.
func TestFailoverByResponse(t *testing.T) {
	for _, c := range []struct {
		op     Operation
		status int
		text   string
		cause  fault.Cause // None if the request fails over
	}{
		{Encrypt, 503, "Vault is sealed", fault.None},
		{Encrypt, 307, "", fault.None},
		{JWTLogin, 500, "local node not active but active cluster node not found", fault.None},
		{Encrypt, 502, "", fault.None},
		{Decrypt, 400, "invalid ciphertext: version is too new", fault.None},
		{Encrypt, 400, "requested version for encryption is higher than the latest key version", fault.None},
		{Decrypt, 400, "cipher: message authentication failed", fault.None},
		{Encrypt, 403, "permission denied", fault.None},
		{Encrypt, 404, "", fault.None},
		{Encrypt, 429, "rate limit quota exceeded", fault.None},
		{Decrypt, 412, "", fault.None},
		{JWTLogin, 400, "role could not be found", fault.None},
		{Encrypt, 400, textBelowMinimum, fault.VersionBlocked},
	} {
		t.Run(strconv.Itoa(c.status)+" "+c.text, func(t *testing.T) {
			var first, second atomic.Int32
			o := startCluster(t, func(w http.ResponseWriter, r *http.Request) {
				first.Add(1)
				errorHandler(c.status, c.text)(w, r)
			}, func(w http.ResponseWriter, r *http.Request) {
				second.Add(1)
				echoHandler(w, r)
			})
			conn := newConn(t, o)
			for range 2 {
				_, err := conn.Call(t.Context(), testEndpoint(t, conn, c.op), NewSecret(canaryToken), newTestBody())
				if fault.CauseOf(err) != c.cause {
					t.Errorf("Call() error = %v, want cause %q", err, c.cause.Text())
				}
			}
			want := [2]int32{1, 2} // the second call starts with the working server
			if c.cause != fault.None {
				want = [2]int32{2, 0}
			}
			if got := [2]int32{first.Load(), second.Load()}; got != want {
				t.Errorf("requests per server = %v, want %v", got, want)
			}
		})
	}
}

// A slow server consumes a single-use secret ID, so the next server rejects the hedged login first.
func TestHedgedLoginWaitsAfterSecretIDRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rejected := make(chan struct{})
		conn := newInMemoryConn(t, 2*time.Second, func(w http.ResponseWriter, r *http.Request) {
			<-rejected
			time.Sleep(defaultHedgeDelay / 3)
			_, _ = io.WriteString(w, `{"slow":true,"auth":{"client_token":"t"}}`)
		}, func(w http.ResponseWriter, r *http.Request) {
			errorHandler(400, "invalid role or secret ID")(w, r)
			close(rejected)
		})
		var response struct{ Slow bool }
		if err := conn.Post(t.Context(), loginRequest(AppRoleLogin), &response); err != nil || !response.Slow {
			t.Errorf("Post() = %+v, %v; want the slow server's response", response, err)
		}
	})
}

// A frozen process or a network partition leaves connections open. No call may fail because of it.
func TestFailoverFromUnresponsiveConnections(t *testing.T) {
	checkForLeaks(t)
	const callers = 8
	o := startCluster(t, barrierHandler(callers), echoHandler)
	proxy := startProxy(t, strings.TrimPrefix(o.Addresses[0], "https://"))
	o.Addresses[0] = "https://" + proxy.addr
	c := newHedgingConn(t, o)
	defer c.Close()
	fillPool(t, c, callers)
	proxy.breakConnections(dropTraffic)
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range 3 {
				if got, err := callEncrypt(t, c); err != nil || got != canaryBody {
					t.Errorf("Call() = %q, %v; want the server's response", got, err)
				}
			}
		})
	}
	wg.Wait()
	assertBreakerState(t, c, stateClosed)
}

// The caller's deadline, such as the API server's 3s, can be shorter than openbao.timeout. The
// extended hedge delay of a slow server must still leave time for the next address.
func TestHedgeDelayRespectsCallerDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
		c := newInMemoryConn(t, 10*time.Second, hang, echoHandler)
		c.addresses.targets[0].lastLatency.Store(int64(4 * time.Second)) // as after a login during leader election
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got, err := callWithBody(ctx, t, c, newTestBody()); err != nil || got != canaryBody {
			t.Errorf("Call() = %q, %v; want the server's response", got, err)
		}
	})
}

// After a server's first slow response, requests to it are no longer duplicated.
func TestHedgeDelayAdaptsToSlowServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		slow := func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			select {
			case <-time.After(2 * defaultHedgeDelay):
				echoHandler(w, r)
			case <-r.Context().Done():
			}
		}
		c := newInMemoryConn(t, 2*time.Second, slow, slow)
		var wg sync.WaitGroup
		for range 2 {
			if _, err := callEncrypt(t, c); err != nil {
				t.Fatal(err)
			}
		}
		before := requests.Load()
		for range 20 {
			wg.Go(func() {
				if _, err := callEncrypt(t, c); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if n := requests.Load() - before; n != 20 {
			t.Errorf("20 calls sent %d requests, want 20", n)
		}
	})
}

func TestBreakerCountsOneFailurePerCall(t *testing.T) {
	o := startCluster(t)
	for range 3 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
		o.Addresses = append(o.Addresses, "https://"+l.Addr().String())
	}
	c := newConn(t, o)
	for range breakerFailures {
		assertBreakerState(t, c, stateClosed)
		_, err := callEncrypt(t, c)
		assertFault(t, err, fault.ConnectionFailed)
	}
	assertBreakerState(t, c, stateOpen)
}

// A node without state calls Health during startup.
func TestHealthWaitsForOneSlowLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lookupTime = 5 * time.Second
		c := newConn(t, Options{Addresses: []string{"http://bao.example.net"}, Timeout: time.Second})
		c.addresses.resolve = func(context.Context, string, string) ([]netip.Addr, error) {
			time.Sleep(lookupTime)
			return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
		}
		c.addresses.newTarget = func(host string, address netip.AddrPort) *target {
			return &target{host: host, address: address, transport: &handlerTransport{errorHandler(200, "")}}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, want := range []time.Duration{lookupTime, 0} {
			start := time.Now()
			if _, err := c.Health(ctx); err != nil || time.Since(start) != want {
				t.Errorf("Health() = %v after %v, want success after %v", err, time.Since(start), want)
			}
			time.Sleep(lookupTimeout)
		}
	})
}

func TestLoginIsNotResentAfterLostConnection(t *testing.T) {
	var logins atomic.Int32
	c := newConn(t, startResettingServer(t, func(io.Writer) { logins.Add(1) }))
	assertFault(t, c.Post(t.Context(), loginRequest(AppRoleLogin), new(any)), fault.ConnectionFailed)
	if n := logins.Load(); n != 1 {
		t.Errorf("sent %d logins, want 1", n)
	}
}
