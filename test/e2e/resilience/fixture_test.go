package resilience

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// The defaults are long enough that a busy machine does not cause timeouts. The callers' deadline is
// the shorter one, so a call that is stuck on an unresponsive server fails unless the provider hedges it.
const (
	defaultCallDeadline   = 20 * time.Second
	defaultOpenBaoTimeout = "30s"
)

// options configures a fixture. The zero value uses the default JWT role and a short probe
// interval.
type options struct {
	// role overrides fields of the JWT role.
	role map[string]any
	// fields overrides provider configuration fields by dotted path.
	fields map[string]any
	// deadlines are assigned to callers round-robin. If nil, all callers use defaultCallDeadline.
	deadlines []time.Duration
	// pause is the delay between a caller's calls. The default of 250ms leaves CPU time for parallel tests.
	pause time.Duration
	// prepare runs after OpenBao is up and before the provider starts.
	prepare func(*fixture)
}

// fixture is an OpenBao server or cluster, a provider, and a load generator on the provider's KMS
// socket.
type fixture struct {
	t       *testing.T
	openbao *framework.OpenBao
	// cluster is nil for a single server.
	cluster  *framework.OpenBaoCluster
	provider *framework.Provider
	load     *loadGenerator
	pid      int
	registry []byte
	phases   []*phase
	notes    []string
}

// phase is an interval of a test with its own set of allowed failures.
type phase struct {
	name  string
	start time.Time
	// allowed lists the error codes that each method may return.
	allowed map[method][]codes.Code
	// audited and sent are OpenBao's and the provider's request counts at the start of the phase.
	audited requestCounts
	sent    int
	// elections is the number of leader elections before the phase.
	elections int
}

// allowedFailure lists the error codes that one method may return.
type allowedFailure struct {
	method method
	codes  []codes.Code
}

func allow(m method, c ...codes.Code) allowedFailure { return allowedFailure{m, c} }

// newFixture starts a single OpenBao server and a provider under load.
func newFixture(t *testing.T, o options) *fixture {
	t.Helper()
	f := &fixture{t: t, openbao: testenv.OpenBao(t, framework.OpenBaoOptions{})}
	f.start(o)
	return f
}

// newClusterFixture starts a three-node cluster behind a load balancer and a provider under load.
func newClusterFixture(t *testing.T, o options) (*fixture, *framework.Balancer) {
	t.Helper()
	f := &fixture{t: t, cluster: testenv.OpenBaoCluster(t, framework.OpenBaoOptions{})}
	f.openbao = f.cluster.Nodes()[0]
	started, err := f.cluster.StartBalancer()
	balancer := testenv.Balancer(t, started, err)
	o.fields = withDefaults(o.fields, map[string]any{"openbao.address": balancer.Address()})
	f.start(o)
	return f, balancer
}

// withDefaults merges two sets of configuration fields. Entries in fields take precedence.
func withDefaults(fields, defaults map[string]any) map[string]any {
	all := maps.Clone(defaults)
	maps.Copy(all, fields)
	return all
}

func (f *fixture) start(o options) {
	f.t.Helper()
	if o.role != nil {
		must.Succeed(f.t, f.openbao.UpdateRole(f.t.Context(), o.role))
	}
	if o.prepare != nil {
		o.prepare(f)
	}
	o.fields = withDefaults(o.fields, map[string]any{"openbao.timeout": defaultOpenBaoTimeout})
	f.provider = testenv.Provider(f.t, f.openbao, framework.ProviderConfig{Fields: o.fields})
	f.pid = f.provider.Pid()
	poll.UntilSuccess(f.t, "the provider to become ready", func() error { return f.provider.Ready(f.t.Context()) })
	f.registry = f.readRegistry()
	if o.deadlines == nil {
		o.deadlines = []time.Duration{defaultCallDeadline}
	}
	if o.pause == 0 {
		o.pause = 250 * time.Millisecond
	}
	f.startPhase("steady")
	f.load = startLoad(f.t, f.provider, o.deadlines, o.pause)
	f.runLoadFor(time.Second)
}

func (f *fixture) readRegistry() []byte {
	f.t.Helper()
	content, err := os.ReadFile(f.provider.Files.State)
	must.Succeed(f.t, err)
	return content
}

// startPhase starts a phase in which only the given failures are allowed.
func (f *fixture) startPhase(name string, allowed ...allowedFailure) *phase {
	f.t.Helper()
	p := &phase{name: name, start: time.Now(), allowed: map[method][]codes.Code{}, audited: f.auditedRequests()}
	for _, failure := range allowed {
		p.allowed[failure.method] = failure.codes
	}
	if m, err := scrapeMetrics(f.t.Context(), f.provider); err == nil {
		p.sent = m.requestsSent()
	}
	p.elections = f.countElections()
	f.phases = append(f.phases, p)
	return p
}

// countElections returns the number of leader elections so far, or 0 for a single server.
func (f *fixture) countElections() int {
	f.t.Helper()
	if f.cluster == nil {
		return 0
	}
	n, err := f.cluster.Elections()
	must.Succeed(f.t, err)
	return n
}

// runLoadFor lets the load run for d.
func (f *fixture) runLoadFor(d time.Duration) {
	f.t.Helper()
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-f.provider.Done():
		f.t.Fatal("the provider exited")
	case <-f.t.Context().Done():
		f.t.Fatal("the test was canceled")
	}
}

// waitForCode waits until a call to m that started after since returns one of the codes.
func (f *fixture) waitForCode(since time.Time, m method, want ...codes.Code) {
	f.t.Helper()
	f.waitForCodeFromAny(since, []method{m}, want...)
}

// waitForCodeFromAny is like waitForCode but accepts a call to any of the methods.
func (f *fixture) waitForCodeFromAny(since time.Time, methods []method, want ...codes.Code) {
	f.t.Helper()
	poll.Until(f.t, fmt.Sprintf("one of %v to return one of %v", methods, want), func() bool {
		return slices.ContainsFunc(f.load.results(), func(c callResult) bool {
			return slices.Contains(methods, c.method) && c.start.After(since) && slices.Contains(want, c.code)
		})
	})
}

// waitForRecovery waits until the provider is ready, its circuit breaker is closed and calls
// succeed. It records the recovery times relative to since, when the fault was reverted, and starts
// a phase that allows no failures.
func (f *fixture) waitForRecovery(since time.Time) {
	f.t.Helper()
	f.load.resetSuccessCounts()
	poll.UntilSuccess(f.t, "the provider to recover", func() error {
		if err := f.provider.Ready(f.t.Context()); err != nil {
			return err
		}
		if state := f.metrics().breakerState(); state != 0 {
			return fmt.Errorf("circuit breaker state = %v, want closed", state)
		}
		return f.load.checkStable(since)
	})
	after := map[method]time.Duration{encrypt: -1, decrypt: -1}
	lastFailure := time.Duration(0)
	for _, c := range f.load.results() {
		switch {
		case c.start.Before(since):
		case c.failed():
			lastFailure = max(lastFailure, c.end.Sub(since))
		case after[c.method] < 0:
			after[c.method] = c.end.Sub(since)
		case c.end.Sub(since) < after[c.method]:
			after[c.method] = c.end.Sub(since)
		}
	}
	unhealthy := f.load.lastUnhealthy(since)
	f.addNote("%s: first encrypt after %v, first decrypt after %v; last failure after %v, last unhealthy Status after %v",
		f.phases[len(f.phases)-1].name, formatDuration(after[encrypt]), formatDuration(after[decrypt]),
		formatDuration(lastFailure), formatDuration(unhealthy))
	f.startPhase("healthy")
	f.runLoadFor(time.Second)
}

// addNote adds a line to the final report.
func (f *fixture) addNote(format string, args ...any) {
	f.notes = append(f.notes, fmt.Sprintf(format, args...))
}

func formatDuration(d time.Duration) string { return d.Round(time.Millisecond).String() }

// writeFile replaces a file atomically.
func (f *fixture) writeFile(file string, content []byte) {
	f.t.Helper()
	temporary := file + ".new"
	must.Succeed(f.t, os.WriteFile(temporary, content, 0o600))
	must.Succeed(f.t, os.Rename(temporary, file))
}
