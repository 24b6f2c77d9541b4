package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/backend"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/problem"
)

// noon is the fixed current time in these tests.
var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// newJWTEnv returns a checkEnv with JWT authentication and a placeholder backend that cannot send
// requests.
func newJWTEnv() *checkEnv {
	return &checkEnv{
		now:     func() time.Time { return noon },
		backend: &backend.Backend{},
		config: &config.Config{Auth: config.Auth{Method: config.MethodJWT, JWT: &config.JWTAuth{
			ClockSkewLeeway: config.Duration(30 * time.Second),
			MinRemainingTTL: config.Duration(2 * time.Minute), JWTFile: "/secret/place/jwt",
		}}},
	}
}

func TestEstimateSkew(t *testing.T) {
	for _, c := range []struct {
		name               string
		sent, received     time.Duration // local time, relative to the Date header
		ahead, uncertainty time.Duration
	}{
		{"in the middle of the second", 500 * time.Millisecond, 500 * time.Millisecond, 0, 500 * time.Millisecond},
		{"slow response", 0, 2 * time.Second, 500 * time.Millisecond, 1500 * time.Millisecond},
		{"ahead", time.Minute, time.Minute, 59500 * time.Millisecond, 500 * time.Millisecond},
		{"behind", -time.Minute, -time.Minute, -60500 * time.Millisecond, 500 * time.Millisecond},
		{"clock set back during the request", time.Second, 0, 500 * time.Millisecond, 500 * time.Millisecond},
	} {
		ahead, uncertainty := estimateSkew(noon.Add(c.sent), noon.Add(c.received), noon)
		if ahead != c.ahead || uncertainty != c.uncertainty {
			t.Errorf("%s: got skew %v and uncertainty %v, want %v and %v", c.name, ahead, uncertainty, c.ahead, c.uncertainty)
		}
	}
}

func TestClockSkewThresholds(t *testing.T) {
	for _, c := range []struct {
		name     string
		method   string
		leeway   time.Duration
		offset   time.Duration // skew in excess of the Date header's resolution
		want     report.Result
		wantText string
	}{
		{"jwt, at the warning threshold", config.MethodJWT, 30 * time.Second, 5 * time.Second, report.Pass, ""},
		{"jwt, above the warning threshold", config.MethodJWT, 30 * time.Second,
			5*time.Second + time.Millisecond, report.Warn, "6s ahead of"},
		{"jwt, at the leeway", config.MethodJWT, 30 * time.Second, 30 * time.Second, report.Warn, ""},
		{"jwt, above the leeway", config.MethodJWT, 30 * time.Second,
			30*time.Second + time.Millisecond, report.Fail, "auth.jwt.clockSkewLeeway (30s)"},
		{"jwt without leeway", config.MethodJWT, 0, time.Millisecond, report.Fail, "auth.jwt.clockSkewLeeway (0s)"},
		{"cert, at the limit", config.MethodCert, 0, 30 * time.Second, report.Warn, ""},
		{"cert, above the limit", config.MethodCert, 0, 31 * time.Second, report.Fail, "(30s)"},
	} {
		for _, behind := range []bool{false, true} {
			e := newJWTEnv()
			e.config.Auth.Method, e.config.Auth.JWT.ClockSkewLeeway = c.method, config.Duration(c.leeway)
			at := noon.Add(time.Second + c.offset) // The server may have truncated up to one second.
			wantText := c.wantText
			if behind {
				at = noon.Add(-c.offset)
				wantText = strings.Replace(wantText, "ahead of", "behind", 1)
			}
			e.health = &openbao.Health{Date: noon, RequestTime: at, ResponseTime: at}
			f := checkClock(t.Context(), e)
			if got := resultOf(f); got != c.want || !strings.Contains(f.Message, wantText) {
				t.Errorf("%s (behind %v): %s %q, want %s %q", c.name, behind, got, f.Message, c.want, wantText)
			}
		}
	}
}

func TestClockIsUnknownWithoutDateHeader(t *testing.T) {
	e := newJWTEnv()
	e.health = &openbao.Health{}
	wantUnknown("date_header_missing", "Date header").assert(t, clockSkew, checkClock(t.Context(), e))
}

func resultOf(f report.Check) report.Result {
	if f.Result == "" {
		return report.Pass
	}
	return f.Result
}

func TestServerCertificateExpiry(t *testing.T) {
	const (
		day      = 24 * time.Hour
		twoWeeks = 14 * day
		year     = 365 * day
	)
	for _, c := range []struct {
		name            string
		certificate, ca time.Duration // time until expiry; 0 if unknown
		lifetime        time.Duration // of both certificates
		want            expectation
	}{
		{"certificate at the threshold", twoWeeks, 0, year, wantPass("2026-03-15T12:00:00Z")},
		{"CA at the threshold", 2 * twoWeeks, twoWeeks, year, wantPass("2026-03-15T12:00:00Z")},
		{"certificate past the threshold", twoWeeks - time.Second, 2 * twoWeeks, year,
			wantWarn("certificate_expires_soon", "13 days", "2026-03-15T11:59:59Z")},
		{"certificate about to expire", 90 * time.Minute, 0, year, wantWarn("certificate_expires_soon", "1h30m", "2026-03-01T13:30:00Z")},
		{"CA about to expire", 2 * twoWeeks, 90 * time.Minute, year,
			wantWarn("ca_expires_soon", "openbao.caCertFile", "1h30m", "2026-03-01T13:30:00Z")},
		{"short-lived certificate at the threshold", day, 0, 3 * day, wantPass("2026-03-02T12:00:00Z")},
		{"short-lived certificate past the threshold", day - time.Minute, 0, 3 * day,
			wantWarn("certificate_expires_soon", "23h59m", "2026-03-02T11:59:00Z")},
	} {
		e := newJWTEnv()
		e.health = &openbao.Health{CertificateExpiry: noon.Add(c.certificate), CertificateLifetime: c.lifetime, CALifetime: c.lifetime}
		if c.ca != 0 {
			e.health.CAExpiry = noon.Add(c.ca)
		}
		c.want.assert(t, c.name, checkTLS(t.Context(), e))
	}
}

// An HTTP error proves that the TLS handshake succeeded, but a connection error does not.
func TestTLSAndClockAfterHealthError(t *testing.T) {
	redirect := fault.New(fault.Unavailable, "read health", "unexpected redirect", "set openbao.address")
	redirect.HTTPStatus = 307
	broken := fault.New(fault.ConnectionFailed, "read health", "connection reset", "check the network")
	for err, want := range map[*fault.Error]report.Result{redirect: report.Pass, broken: report.Skip} {
		e := newJWTEnv()
		e.healthErr = err
		if f := checkTLS(t.Context(), e); resultOf(f) != want {
			t.Errorf("%v: openbao.tls is %s, want %s", err, resultOf(f), want)
		}
		if f := checkClock(t.Context(), e); resultOf(f) != report.Skip ||
			len(f.SkippedBecause) != 1 || f.SkippedBecause[0] != openbaoReachable {
			t.Errorf("%v: clock.skew = %+v, want it blocked by openbao.reachable", err, f)
		}
	}
}

func TestDescribeFault(t *testing.T) {
	login := fault.New(fault.LoginRejected, "log in to OpenBao", "OpenBao refused the login", "compare the role")
	login.HTTPStatus = 400
	for _, c := range []struct {
		err           error
		message, next string
	}{
		{login, fault.LoginRejected.Text() + ": OpenBao refused the login (HTTP 400)", "compare the role"},
		{fault.New(fault.DNSFailed, "", "", "correct the host"), fault.DNSFailed.Text(), "correct the host"},
		{fault.New(fault.LoginRejected, "", "claim exp: it has expired", "replace the file"),
			fault.LoginRejected.Text() + ": claim exp: it has expired", "replace the file"},
		{fault.Wrap(fault.Canceled, "read", context.Canceled), fault.Canceled.Text(), retryAdvice},
		{fmt.Errorf("wrapped: %w", login), fault.LoginRejected.Text() + ": OpenBao refused the login (HTTP 400)", "compare the role"},
		{errors.New("https://secret.example"), fault.Unknown.Text(), reportBugAdvice},
	} {
		if message, next := describeFault(c.err); message != c.message || next != c.next {
			t.Errorf("%v: %q and %q, want %q and %q", c.err, message, next, c.message, c.next)
		}
	}
	if f := failFromFault(login); f.Reason != "auth_failed" || f.Result != report.Fail {
		t.Errorf("failFromFault() = %+v, want a failure with reason auth_failed", f)
	}
}

func TestUnusableCAFileBlocksOpenBaoChecks(t *testing.T) {
	file := problem.New("", "the file in openbao.caCertFile has mode 0666", "run chmod 0644 on it")
	for _, c := range []struct {
		err                   error
		reason, message, next string
	}{
		{fmt.Errorf("/secret/place/ca: %w", file), reasonCAFile, "the file in openbao.caCertFile has mode 0666", "run chmod 0644 on it"},
		{problem.New("", "openbao.caCertFile: PEM block 2 is damaged", "copy the file again"),
			reasonCAFile, "openbao.caCertFile: PEM block 2 is damaged", "copy the file again"},
	} {
		e := newJWTEnv()
		e.backend, e.backendErr = nil, c.err
		e.config.OpenBao.CACertFile = "/secret/place/ca"
		f := checkTLS(t.Context(), e)
		if want := newFailure(c.reason, c.message, c.next); f.Reason != want.Reason ||
			f.Message != want.Message || f.NextStep != want.NextStep || f.Result != report.Fail {
			t.Errorf("%v: %+v, want %+v", c.err, f, want)
		}
		for _, check := range []func(context.Context, *checkEnv) report.Check{checkReachable, checkClock} {
			if f := check(t.Context(), e); f.Result != report.Skip || len(f.SkippedBecause) != 1 || f.SkippedBecause[0] != openbaoTLS {
				t.Errorf("%v: dependent check = %+v, want it blocked by openbao.tls", c.err, f)
			}
		}
	}
}

func TestFormatDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", 1400 * time.Millisecond: "1s", 5 * time.Minute: "5m", 5*time.Minute + 3*time.Second: "5m3s", time.Hour: "1h0m",
		26*time.Hour + 40*time.Second: "26h1m", 48 * time.Hour: "2 days", 14*24*time.Hour - time.Second: "13 days",
	} {
		if got := formatDuration(d); got != want {
			t.Errorf("formatDuration(%v) = %q, want %q", d, got, want)
		}
	}
}
