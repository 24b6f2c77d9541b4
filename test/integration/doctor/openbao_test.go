package doctor

import (
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// listenLoopback listens on a free loopback port until the test ends.
func listenLoopback(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// TestHealthyNodePasses is the baseline for the tests that inject faults.
func TestHealthyNodePasses(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	r := runDoctor(t, node)
	assertPassed(t, r, "openbao.reachable", "clock.skew")
	assertCheck(t, r, "openbao.tls", report.Pass, "", time.Now().UTC().Add(year).Format("2006"))
	assertCheck(t, r, "auth.expiry", report.Pass, "", "auth.jwt.jwtFile", "until")
	assertCheck(t, r, "auth.login", report.Pass, "", "1h")
	assertPassed(t, r, "auth.policy")
	assertCheck(t, r, "transit.key", report.Pass, "", "latest version is 1")
	assertPassed(t, r, "transit.profile", "transit.upsert")
	assertCheck(t, r, "transit.roundtrip", report.Pass, "", "version 1")
	assertFindings(t, r)
	if r.Provider == nil || r.Provider.Name != framework.ProviderName || r.Provider.Version != "v0.0.0-test" {
		t.Errorf("Provider = %+v, want the configured name and the build version", r.Provider)
	}
}

// Checks that need OpenBao are skipped, and local checks still run.
func TestOpenBaoUnreachable(t *testing.T) {
	t.Parallel()
	shared := testenv.OpenBao(t, framework.OpenBaoOptions{Mount: mount, Key: key})
	silent, refusing := listenLoopback(t), listenLoopback(t)
	must.Succeed(t, refusing.Close())
	for _, c := range []struct {
		name, address, timeout, reason string
		substrings                     []string
	}{
		{"unknown host", "https://doctor.invalid:8200", "30s", "openbao_dns_failed", []string{fault.DNSFailed.Text(), "openbao.address"}},
		{"connection refused", "https://" + refusing.Addr().String(), "30s",
			"openbao_connection_failed", []string{fault.ConnectionFailed.Text()}},
		{"no response", "https://" + silent.Addr().String(), "500ms", "timeout", []string{"openbao.timeout", "500ms"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := newNode(t, shared, nodeOptions{fields: map[string]any{"openbao.address": c.address, "openbao.timeout": c.timeout}})
			r := runDoctor(t, node)
			assertCheck(t, r, "openbao.reachable", report.Fail, c.reason, c.substrings...)
			assertFindings(t, r, "openbao.reachable")
			assertPassed(t, r, "config.valid", "auth.material")
			for _, id := range []string{"openbao.tls", "clock.skew", "auth.login"} {
				assertBlockedBy(t, r, id, "openbao.reachable")
			}
			assertBlockedBy(t, r, "auth.policy", "openbao.reachable") // An indirect dependent names the root cause.
		})
	}
	t.Run("sealed", func(t *testing.T) {
		node := newNode(t, shared, nodeOptions{direct: true})
		must.Succeed(t, shared.Seal(t.Context()))
		r := runDoctor(t, node)
		assertCheck(t, r, "openbao.reachable", report.Fail, "openbao_sealed", "unseal")
		assertFindings(t, r, "openbao.reachable")
		assertPassed(t, r, "clock.skew")
		assertBlockedBy(t, r, "auth.login", "openbao.reachable")
		must.Succeed(t, shared.Unseal(t.Context()))
		assertPassed(t, runDoctor(t, node), "openbao.reachable", "auth.login", "transit.roundtrip")
	})
	t.Run("stopped", func(t *testing.T) {
		node := newNode(t, shared, nodeOptions{direct: true})
		must.Succeed(t, shared.Stop())
		r := runDoctor(t, node)
		assertCheck(t, r, "openbao.reachable", report.Fail, "openbao_connection_failed", fault.ConnectionFailed.Text())
		assertFindings(t, r, "openbao.reachable")
		must.Succeed(t, shared.Restart(t.Context()))
	})
}

// assertBlockedBy verifies that a check is skipped and lists blocker in SkippedBecause.
func assertBlockedBy(t *testing.T, r *output.Report, id, blocker string) {
	t.Helper()
	c := findCheck(t, r, id)
	for _, other := range c.SkippedBecause {
		if c.Result == report.Skip && other == blocker {
			return
		}
	}
	t.Errorf("%s is %s because of %v, want skip because of %s: %s", id, c.Result, c.SkippedBecause, blocker, formatCheck(c))
}

// The proxy simulates health responses that the test server cannot produce.
func TestOpenBaoHealthResponses(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	for _, c := range []struct {
		name       string
		status     int
		body       string
		result     report.Result
		reason     string
		substrings []string
	}{
		{"not initialized", 200, `{"initialized":false,"sealed":true,"standby":true}`,
			report.Fail, "openbao_not_initialized", []string{"never reinitialize"}},
		{"standby", 200, `{"initialized":true,"sealed":false,"standby":true}`, report.Pass, "", []string{"standby"}},
		{"another service", 404, `not found`, report.Pass, "", []string{"HTTP 404"}},
		{"redirect", 307, ``, report.Fail, "openbao_unavailable", []string{"redirect", "HTTP 307"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			removeOverride := node.proxy.Override("/sys/health", func(rw http.ResponseWriter, _ *http.Request) {
				rw.WriteHeader(c.status)
				fmt.Fprint(rw, c.body)
			})
			defer removeOverride()
			r := runDoctor(t, node)
			assertCheck(t, r, "openbao.reachable", c.result, c.reason, c.substrings...)
			if c.result == report.Fail {
				assertFindings(t, r, "openbao.reachable")
			} else {
				assertFindings(t, r)
			}
		})
	}
}

// The provider fails over to the other endpoints, so only doctor reveals the unavailable one.
func TestUnavailableEndpointWarns(t *testing.T) {
	t.Parallel()
	bao := sharedOpenBao(t)
	r := runDoctor(t, newNode(t, bao,
		nodeOptions{fields: map[string]any{"openbao.address": []string{"https://127.0.0.1:1", bao.Address()}}}))
	assertCheck(t, r, "openbao.reachable", report.Warn, "openbao_address_lost", "127.0.0.1:1 (")
	assertFindings(t, r, "openbao.reachable")
}

func TestClockSkewFails(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	defer node.proxy.Override("/sys/health", func(rw http.ResponseWriter, _ *http.Request) {
		rw.Header().Set("Date", time.Now().Add(-5*time.Minute).UTC().Format(http.TimeFormat))
		fmt.Fprint(rw, `{"initialized":true,"sealed":false,"standby":false}`)
	})()
	r := runDoctor(t, node)
	assertCheck(t, r, "clock.skew", report.Fail, "clock_skew", "ahead of", "auth.jwt.clockSkewLeeway (30s)")
	assertFindings(t, r, "clock.skew")
}
