package reporter

import (
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
)

// Each failure maps to a reason and to a message that is stable across requests.
func TestFetchReportFailureReasons(t *testing.T) {
	raw := func(code int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(code)
			_, _ = w.Write([]byte(body))
		}
	}
	stalled := make(chan struct{})
	t.Cleanup(func() { close(stalled) })
	cases := []struct {
		name, reason, wantDetail string
		handler                  http.HandlerFunc
	}{
		{"not found", "UnexpectedResponse", "HTTP status 404", raw(404, "{}")},
		{"redirect", "UnexpectedResponse", "HTTP status 302", func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "/elsewhere", http.StatusFound)
		}},
		{"HTML", "MalformedReport", "JSON", raw(200, "<html></html>")},
		{"unbounded body", "MalformedReport", "1048576", func(w http.ResponseWriter, _ *http.Request) {
			for {
				if _, err := w.Write(make([]byte, 64<<10)); err != nil {
					return
				}
			}
		}},
		{"newer version", "UnknownReportVersion", "manager", raw(200, `{"apiVersion":"report.baokms/v2"}`)},
		{"stalled before headers", "Timeout", "5s", func(http.ResponseWriter, *http.Request) { <-stalled }},
		{"stalled in body", "Timeout", "5s", func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte("{"))
			w.(http.Flusher).Flush()
			<-stalled
		}},
		{"aborted connection", "ResponseInterrupted", "reportSocketPath",
			func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }},
		{"truncated body", "ResponseInterrupted", "reportSocketPath", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = w.Write([]byte("{"))
		}},
		{"large header", "ResponseInterrupted", "reportSocketPath", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Large", strings.Repeat("x", 128<<10))
		}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			p := newFakeProvider(t, healthyReport(t))
			p.setHandler(c.handler)
			s := newSocketClient(p.path)
			s.timeout = time.Minute
			if c.reason == "Timeout" {
				s.timeout = 50 * time.Millisecond
			}
			var last *fetchFailure
			for range 2 {
				got, failure := s.fetchReport(t.Context())
				if got != nil || failure == nil {
					t.Fatalf("fetchReport() = %+v, %+v; want a failure", got, failure)
				}
				if failure.reason != c.reason || !strings.Contains(failure.message, c.wantDetail) {
					t.Errorf("failure = %s: %q, want %s: %q", failure.reason, failure.message, c.reason, c.wantDetail)
				}
				if last != nil && *last != *failure {
					t.Errorf("the same cause produced different failures: %+v and %+v", last, failure)
				}
				last = failure
			}
		})
	}
}

func TestFetchReportConnectionFailures(t *testing.T) {
	dir, err := os.MkdirTemp("", "bk")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := filepath.Join(dir, "s")
	check := func(got *fetchFailure, reason, substring string) {
		t.Helper()
		if got == nil || got.reason != reason || !strings.Contains(got.message, substring) || !strings.Contains(got.message, path) {
			t.Errorf("failure = %+v, want reason %s with %q and the socket path", got, reason, substring)
		}
	}
	_, failure := newSocketClient(path).fetchReport(t.Context())
	check(failure, "SocketMissing", "server.reportSocketPath")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	_, failure = newSocketClient(path).fetchReport(t.Context())
	check(failure, "NotListening", "provider")
	// Use a synthetic error, because file permissions do not apply if the test runs as root.
	check(newSocketClient(path).classifyError(fmt.Errorf("dial: %w", fs.ErrPermission)), "PermissionDenied", "group")
}

// A provider without a registry responds with status 503 and a valid report.
func TestFetchReportFromStartingProvider(t *testing.T) {
	p := newFakeProvider(t, loadReport(t, "node-starting.json"))
	got, failure := newSocketClient(p.path).fetchReport(t.Context())
	if failure != nil || got.Registry != nil || got.Readiness.Ready || len(got.Readiness.Reasons) == 0 {
		t.Errorf("fetchReport() = %+v, %+v; want an unready report without a registry", got, failure)
	}
}

// An observation never pairs a report with a plan from a different registry state.
func TestObserveRetriesWhenRegistryChanges(t *testing.T) {
	advanceRegistry := func(r *report.NodeReport, by uint64) {
		r.Registry.Generation += by
		r.Registry.StateHash = fmt.Sprintf("sha256:%064x", r.Registry.Generation)
	}
	cases := []struct {
		name string
		// changes is how many times the registry changes between a report and its plan.
		changes int
		reports int
		problem string
	}{
		{"stable", 0, 1, ""},
		{"changes once", 1, 2, ""},
		{"changes twice", 2, 3, ""},
		{"changes continuously", 99, 3, "registry_moved"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			p := newFakeProvider(t, healthyReport(t))
			p.updateReport(func(r *report.NodeReport) { r.Snapshots[0].State = report.SnapshotRetired })
			remaining := c.changes
			p.planHandler = func(w http.ResponseWriter, before int) {
				if remaining > 0 {
					remaining--
					p.updateReport(func(r *report.NodeReport) { advanceRegistry(r, 1) })
				}
				p.mu.Lock()
				defer p.mu.Unlock()
				writeJSON(w, http.StatusOK, newRetirementPlan(p.nodeReport, before))
			}
			o := newSocketClient(p.path).observe(t.Context())
			if o.providerFailure != nil || len(o.plans) != 1 || o.plans[0].BeforeVersion != 2 {
				t.Fatalf("unexpected observation: %+v", o)
			}
			if n := p.requestCount("/v1/report"); n != c.reports {
				t.Errorf("got %d report requests, want %d", n, c.reports)
			}
			got := o.plans[0]
			if c.problem != "" {
				if got.Plan != nil || got.Problem.Reason != c.problem {
					t.Errorf("entry %+v, want the problem %s", got, c.problem)
				}
				return
			}
			if got.Problem != nil || got.Plan.StateHash != o.report.Registry.StateHash {
				t.Errorf("plan %+v does not match registry %+v", got.Plan, o.report.Registry)
			}
		})
	}
}

// The observation time is the start of the last attempt, regardless of how long its plans take.
func TestObservedAt(t *testing.T) {
	for _, changes := range []int{0, 1} {
		p := newFakeProvider(t, healthyReport(t))
		remaining := changes
		// received records the first plan request of each attempt, which follows the report
		// response.
		received := []time.Time{time.Now()}
		p.planHandler = func(w http.ResponseWriter, before int) {
			if before == 2 {
				received = append(received, time.Now())
			}
			if remaining > 0 {
				remaining--
				p.updateReport(func(r *report.NodeReport) { r.Registry.StateHash = fmt.Sprintf("sha256:%064x", 1) })
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			writeJSON(w, http.StatusOK, newRetirementPlan(p.nodeReport, before))
		}
		p.updateReport(retainTwoOldVersions)
		o := newSocketClient(p.path).observe(t.Context())
		last := len(received) - 1
		if o.providerFailure != nil || len(o.plans) != 2 || last != changes+1 {
			t.Fatalf("unexpected observation %+v after %d reports", o, last)
		}
		if o.startedAt.After(received[last]) || o.startedAt.Before(received[last-1]) {
			t.Errorf("attempt %d: observation time = %s, want between %s and %s", last, o.startedAt, received[last-1], received[last])
		}
	}
}

func TestPlanFailureAffectsOnlyItsEntry(t *testing.T) {
	rejection := &report.Problem{APIVersion: report.APIVersion, Kind: report.KindProblem,
		Reason: "rotation_pending", Message: "version 3 is pending", NextStep: "wait"}
	stalled := make(chan struct{})
	t.Cleanup(func() { close(stalled) })
	cases := []struct {
		name, reason, wantDetail string
		planHandler              func(p *fakeProvider, w http.ResponseWriter, before int)
		wantRequests             int
	}{
		{"rejected", "rotation_pending", rejection.Message, func(_ *fakeProvider, w http.ResponseWriter, _ int) {
			writeJSON(w, http.StatusConflict, rejection)
		}, 2},
		{"malformed", "plan_unanswered", "JSON", func(_ *fakeProvider, w http.ResponseWriter, _ int) { _, _ = w.Write([]byte("<")) }, 2},
		{"wrong version", "plan_unanswered", "beforeVersion", func(p *fakeProvider, w http.ResponseWriter, before int) {
			p.mu.Lock()
			defer p.mu.Unlock()
			writeJSON(w, http.StatusOK, newRetirementPlan(p.nodeReport, before+1))
		}, 2},
		// After the first timeout, the remaining versions are skipped.
		{"stalled", "plan_unanswered", "5s", func(*fakeProvider, http.ResponseWriter, int) { <-stalled }, 1},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			p := newFakeProvider(t, healthyReport(t))
			p.planHandler = func(w http.ResponseWriter, before int) { c.planHandler(p, w, before) }
			s := newSocketClient(p.path)
			if c.name != "stalled" {
				s.timeout = time.Minute
			}
			p.updateReport(retainTwoOldVersions)
			o := s.observe(t.Context())
			if o.providerFailure != nil || o.report == nil || len(o.plans) != 2 {
				t.Fatalf("unexpected observation: %+v", o)
			}
			for i, entry := range o.plans {
				if entry.BeforeVersion != int32(i+2) || entry.Plan != nil ||
					entry.Problem.Reason != c.reason || !strings.Contains(entry.Problem.Message, c.wantDetail) {
					t.Errorf("entry %+v, want %s: %q", entry, c.reason, c.wantDetail)
				}
				if _, err := report.Encode(entry.Problem); err != nil {
					t.Error(err)
				}
			}
			n := p.requestCount("/v1/retirement-plan?before-version=2") + p.requestCount("/v1/retirement-plan?before-version=3")
			if n != c.wantRequests {
				t.Errorf("got %d plan requests, want %d", n, c.wantRequests)
			}
		})
	}
}
