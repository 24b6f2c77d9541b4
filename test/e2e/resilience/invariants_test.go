package resilience

import (
	"bytes"
	"fmt"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"os"
	"slices"
	"strings"
)

// stopAndVerify stops the load, logs the measurements and checks the invariants common to all
// tests.
func (f *fixture) stopAndVerify() {
	f.t.Helper()
	f.load.stop()
	f.startPhase("end")
	f.allowUnplannedElections()
	f.logReport()
	f.checkCodes()
	if f.metrics().sum("openbao_kms_grpc_duration_seconds_count") == 0 {
		f.t.Error("the provider recorded no call durations")
	}
	f.checkStatus()
	f.waitForInFlightAtMost(0)
	if !bytes.Equal(f.readRegistry(), f.registry) {
		f.t.Error("the state file changed")
	}
	if f.provider.Pid() != f.pid {
		f.t.Error("the provider restarted")
	}
	log, err := os.ReadFile(f.provider.Files.Log)
	must.Succeed(f.t, err)
	if bytes.Contains(log, []byte("panic")) {
		f.t.Error("the provider log contains a panic")
	}
}

// allowUnplannedElections allows failover errors in phases with an election that the test did not
// cause. Such elections happen on an overloaded machine.
func (f *fixture) allowUnplannedElections() {
	for i, p := range f.phases[:len(f.phases)-1] {
		if len(p.allowed) > 0 || f.phases[i+1].elections == p.elections {
			continue
		}
		f.addNote("%s: unplanned leader election", p.name)
		for _, failure := range failoverFailures() {
			p.allowed[failure.method] = failure.codes
		}
	}
}

// checkCodes checks that each failed call's code is allowed by a phase that the call overlapped.
func (f *fixture) checkCodes() {
	f.t.Helper()
	unexpected := map[string]int{}
	for _, c := range f.load.results() {
		if !c.failed() {
			continue
		}
		allowed := false
		var overlapped []string
		for i, p := range f.phases[:len(f.phases)-1] {
			if c.end.Before(p.start) || !c.start.Before(f.phases[i+1].start) {
				continue
			}
			overlapped = append(overlapped, p.name)
			allowed = allowed || slices.Contains(p.allowed[c.method], c.code)
		}
		if !allowed {
			unexpected[fmt.Sprintf("%s in phase %q failed with %v: %s", c.method, strings.Join(overlapped, "+"), c.code, c.message)]++
		}
	}
	for description, n := range unexpected {
		f.t.Errorf("%d unexpected failures: %s", n, description)
	}
}

// waitForInFlightAtMost waits until the provider is handling at most limit calls. It detects handlers
// that stay blocked after their callers have given up.
func (f *fixture) waitForInFlightAtMost(limit float64) {
	f.t.Helper()
	poll.UntilSuccess(f.t, "in-flight calls to finish", func() error {
		m, err := scrapeMetrics(f.t.Context(), f.provider)
		if n := m.sum("openbao_kms_grpc_in_flight"); err == nil && n > limit {
			err = fmt.Errorf("%v calls are in flight, want at most %v", n, limit)
		}
		return err
	})
}

// checkStatus checks that every Status call got a response, regardless of OpenBao's state.
func (f *fixture) checkStatus() {
	f.t.Helper()
	f.load.mu.Lock()
	defer f.load.mu.Unlock()
	for _, s := range f.load.statuses {
		if s.err != nil {
			f.t.Errorf("Status failed: %v", s.err)
		}
	}
	if len(f.load.statuses) == 0 {
		f.t.Error("no Status calls were recorded")
	}
}
