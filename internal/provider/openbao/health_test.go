package openbao

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/testutil/certtest"
	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/testutil/poll"
)

// healthBody returns a sys/health response, including fields that the client ignores.
func healthBody(initialized, sealed, standby bool) string {
	return fmt.Sprintf(`{"initialized":%v,"sealed":%v,"standby":%v,`+
		`"performance_standby":false,"server_time_utc":1800000000,"version":"2.6.2"}`,
		initialized, sealed, standby)
}

// Health must recognize OpenBao's state under any status code, and distinguish it from responses of
// proxies and load balancers.
func TestHealthResponses(t *testing.T) {
	active := healthBody(true, false, false)
	for name, c := range map[string]struct {
		status  int
		body    string
		want    Health
		failure fault.Cause // 0 for a success
	}{
		"active":        {200, active, Health{FromOpenBao: true, Initialized: true}, 0},
		"sealed":        {200, healthBody(true, true, true), Health{FromOpenBao: true, Initialized: true, Sealed: true, Standby: true}, 0},
		"uninitialized": {200, healthBody(false, true, true), Health{FromOpenBao: true, Sealed: true, Standby: true}, 0},
		"standby":       {200, healthBody(true, false, true), Health{FromOpenBao: true, Initialized: true, Standby: true}, 0},
		// A server that ignores the query parameters reports its state in the status code.
		"standby 429":       {429, healthBody(true, false, true), Health{FromOpenBao: true, Initialized: true, Standby: true}, 0},
		"uninitialized 501": {501, healthBody(false, true, true), Health{FromOpenBao: true, Sealed: true, Standby: true}, 0},
		"sealed 503": {
			503, healthBody(true, true, true), Health{FromOpenBao: true, Initialized: true, Sealed: true, Standby: true}, 0,
		},

		"proxy 404":          {404, "<html>" + canaryText, Health{}, 0},
		"proxy 403":          {403, `{"errors":["permission denied"]}`, Health{}, 0},
		"rate limited":       {429, `{"errors":["quota"]}`, Health{}, 0},
		"login page":         {200, "<html>" + canaryText, Health{}, 0},
		"no body":            {204, "", Health{}, 0},
		"unrelated JSON":     {200, `{"status":"UP"}`, Health{}, 0},
		"one field missing":  {200, `{"initialized":true,"sealed":false}`, Health{}, 0},
		"wrong field type":   {200, `{"initialized":"true","sealed":false,"standby":false}`, Health{}, 0},
		"null field":         {200, `{"initialized":null,"sealed":false,"standby":false}`, Health{}, 0},
		"JSON array":         {200, `[` + active + `]`, Health{}, 0},
		"truncated JSON":     {200, active[:40], Health{}, 0},
		"two documents":      {200, active + active, Health{}, 0},
		"huge":               {200, active + strings.Repeat(" ", 5<<20), Health{}, 0},
		"at the limit":       {200, active + strings.Repeat(" ", maxErrorBytes-len(active)), Health{FromOpenBao: true, Initialized: true}, 0},
		"above the limit":    {200, active + strings.Repeat(" ", maxErrorBytes+1-len(active)), Health{}, 0},
		"huge error":         {404, strings.Repeat("x", 5<<20), Health{}, 0},
		"balancer 503":       {503, "<html>" + canaryText, Health{}, fault.Sealed},
		"balancer 502":       {502, "", Health{}, fault.Unavailable},
		"huge 503":           {503, strings.Repeat("x", 5<<20), Health{}, fault.Sealed},
		"redirect":           {307, active, Health{}, fault.Unavailable},
		"permanent redirect": {301, active, Health{}, fault.Unavailable},
		"not modified":       {304, "", Health{}, fault.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			checkForLeaks(t)
			var requests atomic.Int32
			o := startServer(t, func(w http.ResponseWriter, _ *http.Request) {
				requests.Add(1)
				if c.status >= 300 && c.status < 400 {
					w.Header().Set("Location", "/v1/elsewhere")
				}
				w.WriteHeader(c.status)
				_, _ = io.WriteString(w, c.body)
			})
			observer := &recordingObserver{}
			o.Observer = observer
			conn := newConn(t, o)
			before := time.Now()
			got, err := conn.Health(t.Context())
			if n := requests.Load(); n != 1 {
				t.Errorf("%d requests, want 1", n)
			}
			if c.failure != 0 {
				assertFault(t, err, c.failure)
				assertMessage(t, "", err)
				if got != (Health{}) {
					t.Errorf("Health() = %+v with an error, want the zero value", got)
				}
			} else {
				if err != nil {
					t.Fatal(err)
				}
				if got.Date.Before(before.Truncate(time.Second)) || got.Date.After(got.ResponseTime) ||
					got.RequestTime.Before(before) || got.ResponseTime.Before(got.RequestTime) {
					t.Errorf("inconsistent times: Date %v, request %v, response %v, test start %v",
						got.Date, got.RequestTime, got.ResponseTime, before)
				}
				if got.CertificateExpiry.Sub(before).Round(time.Hour) != certtest.LeafLifetime ||
					got.CAExpiry.Sub(before).Round(time.Hour) != certtest.CALifetime {
					t.Errorf("certificate expires at %v and CA at %v, want the certtest defaults", got.CertificateExpiry, got.CAExpiry)
				}
				want := c.want
				want.Status, want.Date, want.RequestTime, want.ResponseTime = c.status, got.Date, got.RequestTime, got.ResponseTime
				want.CertificateExpiry, want.CAExpiry = got.CertificateExpiry, got.CAExpiry
				want.CertificateLifetime, want.CALifetime = got.CertificateLifetime, got.CALifetime
				if got != want {
					t.Errorf("got %+v, want %+v", got, want)
				}
			}
			// Health bypasses the circuit breaker and the observer.
			if counts := conn.breaker.circuit.Counts(); counts.Requests != 0 || len(observer.results) != 0 {
				t.Errorf("breaker counts = %+v, observed %q; want both empty", counts, observer.results)
			}
			conn.Close()
		})
	}
}

// The request must carry no token or namespace, even on a connection that carried them before.
func TestHealthSendsNoCredentials(t *testing.T) {
	var headers []http.Header
	var urls []url.URL
	var methods []string
	o := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		headers, urls, methods = append(headers, r.Header), append(urls, *r.URL), append(methods, r.Method)
		w.Header()["Date"] = nil
		if r.URL.Path == "/v1/sys/health" {
			_, _ = io.WriteString(w, healthBody(true, false, false))
		}
		if body, err := io.ReadAll(r.Body); err != nil || r.Method == http.MethodGet && len(body) > 0 {
			t.Errorf("unexpected request body %q, error %v", body, err)
		}
	})
	o.Namespace = "canary/namespace"
	conn := newConn(t, o)
	if _, err := callEncrypt(t, conn); err != nil {
		t.Fatal(err)
	}
	got, err := conn.Health(t.Context())
	if err != nil || !got.FromOpenBao {
		t.Fatalf("Health() = %+v, %v; want a response from OpenBao", got, err)
	}
	if !got.Date.IsZero() {
		t.Errorf("Date = %v without a Date header, want zero", got.Date)
	}
	if got.CertificateExpiry.IsZero() {
		t.Error("the certificate expiry is missing on a reused connection")
	}
	if methods[1] != http.MethodGet || urls[1].Path != "/v1/sys/health" ||
		urls[1].RawQuery != "standbyok=true&perfstandbyok=true&sealedcode=200&uninitcode=200" {
		t.Errorf("unexpected health request: %s %v", methods[1], &urls[1])
	}
	if names := slices.Sorted(maps.Keys(headers[1])); !slices.Equal(names, []string{"User-Agent"}) {
		t.Errorf("sent the headers %q, want only User-Agent", names)
	}
}

func TestHealthFailures(t *testing.T) {
	ca := certtest.NewCA()
	healthy := func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, healthBody(true, false, false)) }
	tlsWith := func(edit func(*x509.Certificate)) Options {
		return startServerWithTLS(t, ca, serverTLSConfig(ca, edit), healthy)
	}
	untrusted := tlsWith(nil)
	untrusted.CAFile = writeCAFile(t, certtest.NewCA())
	const closedPort = "127.0.0.1:1"
	optionsFor := func(address string) Options { return tlsOptions(t, ca, address) }
	unresponsive := optionsFor(startTCPServer(t, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) }).String())
	unresponsive.Timeout = 50 * time.Millisecond
	stalled := startRawServer(t, sendAndStall(okHead+"Content-Length: 100\r\n\r\n{"))
	stalled.Timeout = 300 * time.Millisecond
	for name, c := range map[string]struct {
		options Options
		cause   fault.Cause
	}{
		"untrusted CA": {untrusted, fault.TLSFailed},
		"wrong name":   {tlsWith(func(c *x509.Certificate) { c.DNSNames = []string{"other.test"} }), fault.TLSFailed},
		"expired":      {tlsWith(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }), fault.TLSFailed},
		"plain HTTP": {
			optionsFor(startTCPServer(t, respondPlainHTTP("200 OK", healthBody(true, false, false))).String()), fault.TLSFailed,
		},
		"refused":      {optionsFor(closedPort), fault.ConnectionFailed},
		"no such host": {optionsFor("bao.invalid:1"), fault.DNSFailed},
		"unresponsive": {unresponsive, fault.TimedOut},
		"stalled":      {stalled, fault.TimedOut},
		"truncated":    {startRawServer(t, sendAndTruncate(okHead+"Content-Length: 100\r\n\r\n{")), fault.ConnectionFailed},
		"upgrade": {
			startRawServer(t, sendAndStall("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n")), fault.Unavailable,
		},
		"endless header": {
			startRawServer(t, sendRaw(okHead+strings.Repeat("X-Header: 0123456789\r\n", 100_000)+"\r\n{}")), fault.ConnectionFailed,
		},
	} {
		t.Run(name, func(t *testing.T) {
			conn := newConn(t, c.options)
			got, err := conn.Health(t.Context())
			assertFault(t, err, c.cause)
			assertMessage(t, "", err)
			if got != (Health{}) {
				t.Errorf("Health() = %+v with an error, want the zero value", got)
			}
		})
	}
	t.Run("canceled context", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := newConn(t, tlsWith(nil)).Health(ctx)
		assertFault(t, err, fault.Canceled)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%v does not wrap context.Canceled", err)
		}
	})
	t.Run("open breaker", func(t *testing.T) {
		conn := newConn(t, optionsFor(closedPort))
		for fault.CauseOf(func() error { _, err := callEncrypt(t, conn); return err }()) != fault.BreakerOpen {
		}
		_, err := conn.Health(t.Context())
		assertFault(t, err, fault.ConnectionFailed)
	})
}

func TestHealthOverPlainHTTP(t *testing.T) {
	address := startTCPServer(t, respondPlainHTTP("200 OK", healthBody(true, false, false))).String()
	got, err := newConn(t, Options{Addresses: []string{"http://" + address}, Timeout: poll.Timeout}).Health(t.Context())
	if err != nil || !got.FromOpenBao || !got.CertificateExpiry.IsZero() || !got.CAExpiry.IsZero() {
		t.Errorf("Health() = %+v, %v; want a response from OpenBao without certificate data", got, err)
	}
}

// An expired intermediate certificate breaks connections just as an expired leaf does.
func TestHealthReportsEarliestExpiryInChain(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	in := func(d time.Duration) time.Time { return now.Add(d).UTC() }
	for name, c := range map[string]struct{ leaf, intermediate, want time.Time }{
		"leaf expires first":         {in(20 * time.Minute), in(40 * time.Minute), in(20 * time.Minute)},
		"intermediate expires first": {in(40 * time.Minute), in(20 * time.Minute), in(20 * time.Minute)},
	} {
		t.Run(name, func(t *testing.T) {
			ca := certtest.NewCA()
			intermediate := ca.NewIntermediate(func(x *x509.Certificate) { x.NotAfter = c.intermediate })
			leaf := issueServerCert(intermediate, func(x *x509.Certificate) { x.NotAfter = c.leaf })
			// Misconfigured servers also send unrelated certificates.
			stray := certtest.NewCA()
			leaf.Certificate = append(leaf.Certificate, intermediate.Cert.Raw, stray.Cert.Raw)
			got, err := newConn(t, startServerWithTLS(t, ca, &tls.Config{Certificates: []tls.Certificate{leaf}},
				func(w http.ResponseWriter, _ *http.Request) {
					_, _ = io.WriteString(w, healthBody(true, false, false))
				})).Health(t.Context())
			if lifetime := ca.Cert.NotAfter.Sub(ca.Cert.NotBefore); got.CALifetime != lifetime {
				t.Errorf("CA lifetime = %v, want %v", got.CALifetime, lifetime)
			}
			if start := got.CertificateExpiry.Add(-got.CertificateLifetime); err == nil && (start.After(time.Now()) || got.CertificateLifetime <= 0) {
				t.Errorf("certificate validity starts at %v, want a time in the past", start)
			}
			if err != nil || !got.CertificateExpiry.Equal(c.want) || !got.CAExpiry.Equal(ca.Cert.NotAfter) {
				t.Errorf("expiries = %v and %v, error %v; want %v and %v",
					got.CertificateExpiry, got.CAExpiry, err, c.want, ca.Cert.NotAfter)
			}
		})
	}
}

func TestLimitingCertificates(t *testing.T) {
	newChain := func(hours ...int) (chain []*x509.Certificate) {
		for _, h := range hours {
			chain = append(chain, &x509.Certificate{NotAfter: time.Unix(int64(h)*3600, 0)})
		}
		return chain
	}
	for name, c := range map[string]struct {
		chains       [][]*x509.Certificate
		server, root int // hours, 0 for the zero time
	}{
		"no chains":                      {nil, 0, 0},
		"empty chain":                    {[][]*x509.Certificate{{}}, 0, 0},
		"single chain":                   {[][]*x509.Certificate{newChain(5, 9)}, 5, 9},
		"self-signed":                    {[][]*x509.Certificate{newChain(5)}, 5, 5},
		"root expires first":             {[][]*x509.Certificate{newChain(5, 3)}, 5, 3},
		"intermediate selects the chain": {[][]*x509.Certificate{newChain(5, 3, 9), newChain(5, 4, 9)}, 4, 9},
		"root selects the chain":         {[][]*x509.Certificate{newChain(5, 5, 2), newChain(5, 4, 9)}, 4, 9},
		"first chain is valid longest":   {[][]*x509.Certificate{newChain(5, 9), newChain(5, 3, 9)}, 5, 9},
		"leaf limits both chains":        {[][]*x509.Certificate{newChain(2, 3, 9), newChain(2, 4, 8)}, 2, 9},
		"empty and valid chain":          {[][]*x509.Certificate{{}, newChain(5, 9)}, 5, 9},
	} {
		t.Run(name, func(t *testing.T) {
			server, root := limitingCertificates(c.chains)
			for _, e := range []struct {
				got  time.Time
				want int
			}{{server.NotAfter, c.server}, {root.NotAfter, c.root}} {
				if e.got.IsZero() != (e.want == 0) || e.want != 0 && e.got.Unix() != int64(e.want)*3600 {
					t.Errorf("expiries = %v and %v, want hours %d and %d", server.NotAfter, root.NotAfter, c.server, c.root)
				}
			}
		})
	}
}

func TestHealthListsUnavailableAddresses(t *testing.T) {
	health := func(sealed bool) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, healthBody(true, sealed, false))
		}
	}
	o := startCluster(t, health(true), health(false))
	o.Addresses = append(o.Addresses, "https://127.0.0.1:1", "https://bao.invalid:1")
	h, err := newConn(t, o).Health(t.Context())
	if err != nil || h.Sealed {
		t.Errorf("Health() = %+v, %v; want the unsealed server's state", h, err)
	}
	sealedAddress := strings.TrimPrefix(o.Addresses[0], "https://")
	goldentest.CheckEntry(t, "unavailable", strings.Replace(h.UnavailableAddresses, sealedAddress, "SEALED_ADDRESS", 1))
	o.Addresses = o.Addresses[:1]
	if h, err := newConn(t, o).Health(t.Context()); err != nil || !h.Sealed || h.UnavailableAddresses != "" {
		t.Errorf("Health() = %+v, %v; want sealed, with no addresses listed", h, err)
	}
}

func TestHealthReportsFirstExpiryOfAllServers(t *testing.T) {
	ca := certtest.NewCA()
	first := time.Now().Add(time.Hour).Truncate(time.Second)
	o := startServerWithTLS(t, ca, serverTLSConfig(ca), echoHandler)
	other := startServerWithTLS(t, ca, serverTLSConfig(ca, certtest.WithValidity(first.Add(-9*time.Hour), first)), echoHandler)
	o.Addresses = append(o.Addresses, other.Addresses...)
	c := newConn(t, o)
	c.hedgeDelay = poll.Timeout // wait for both servers
	if got, err := c.Health(t.Context()); err != nil || !got.CertificateExpiry.Equal(first) || got.CertificateLifetime != 9*time.Hour {
		t.Errorf("Health() = %+v, %v; want the expiry %v and a lifetime of 9h", got, err, first)
	}
}
