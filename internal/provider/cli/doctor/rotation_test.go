package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// planCases are the scenarios in testdata/rotation-plan.txt, with the checks that fail in each.
var planCases = map[string]struct {
	setup   func(*scenario)
	failing []string
}{
	"steady":                 {func(*scenario) {}, nil},
	"unobserved":             {func(s *scenario) { s.rotate(2) }, nil},
	"pending":                {func(s *scenario) { s.rotate(2).probe(1) }, nil},
	"one-observation-left":   {func(s *scenario) { s.rotate(2).probe(2) }, nil},
	"stable":                 {func(s *scenario) { s.rotate(2).probe(3) }, nil},
	"promoted":               {func(s *scenario) { s.rotate(2).probe(3).promote() }, nil},
	"superseded":             {func(s *scenario) { s.rotate(2).probe(2).rotate(5) }, nil},
	"skipped-one":            {func(s *scenario) { s.rotate(3) }, nil},
	"encryption-blocked":     {func(s *scenario) { s.rotate(2).probe(1).setMinVersions(1, 2) }, []string{registryMetadata}},
	"stopped":                {func(s *scenario) { s.rotate(2).running = nil }, nil},
	"stopped-pending":        {func(s *scenario) { s.rotate(2).probe(1).running = nil }, nil},
	"stopped-stable":         {func(s *scenario) { s.rotate(2).probe(3).running = nil }, nil},
	"provider-state-unknown": {func(s *scenario) { s.rotate(2).running = nil }, []string{socketKMS}},
	"blocked": {func(s *scenario) { s.rotate(2).probe(3).promote().rotate(3).setMinVersions(2, 0) },
		[]string{registryMetadata}},
	"rolled-back": {func(s *scenario) { s.rotate(2).probe(1).rotate(1) }, []string{registryMetadata}},
	"drift":       {func(s *scenario) { s.rotate(2).metadata.CreatedAtUnix[1]++ }, []string{registryMetadata}},
	"profile-and-upsert": {func(s *scenario) {
		allowed := false
		s.rotate(2).upsertDisabled = &allowed
		s.key.Derived, s.key.Exportable = true, true
	}, []string{transitUpsert, transitProfile}},
	"upsert-unread":       {func(s *scenario) { s.rotate(2).upsertDisabled = nil }, []string{transitUpsert}},
	"checkpoint":          {func(s *scenario) { s.rotate(2).checkpointErr = errors.New("damaged") }, []string{registryCheckpoint}},
	"other-configuration": {func(s *scenario) { s.rotate(2).config.Transit.KeyName = "canary-other" }, []string{registryState}},
	"not-compared":        {func(s *scenario) { s.rotate(2).probe(2).clearMetadata() }, []string{transitKey}},
	"before-first-start":  {func(s *scenario) { s.simulated, s.running = true, nil }, nil},
	"no-registry":         {func(s *scenario) { s.registry = nil }, []string{registryState}},
	"auto-rotate":         {func(s *scenario) { s.key.AutoRotatePeriod = 720 * time.Hour }, nil},
}

func TestRotationPlan(t *testing.T) {
	var all strings.Builder
	for _, name := range slices.Sorted(maps.Keys(planCases)) {
		s := newScenario(t)
		planCases[name].setup(s)
		r := s.buildRotationReport(t.Context(), stubResults(allChecks, planCases[name].failing...)).Finalize(output.KindRotation)
		fmt.Fprintf(&all, "# %s\n%s\n", name, formatRotation(t, s.checkEnv, r))
	}
	goldentest.Check(t, "testdata/rotation-plan.txt", all.String())
}

// The predicted bounds must hold regardless of when in the probe interval the report is generated.
func TestPromotionOccursWithinPredictedBounds(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 7))
	for range 500 {
		s := newScenario(t)
		interval, delay := time.Duration(1+random.IntN(90))*time.Second, time.Duration(1+random.IntN(400))*time.Second
		required, observed := 1+random.IntN(5), random.IntN(6)
		s.config.Status.ProbeInterval, s.config.Rotation.ActivationDelay = config.Duration(interval), config.Duration(delay)
		s.config.Rotation.StableObservationCount = required
		s.rotate(2).probe(min(observed, required))

		c, err := simulateRotation(s.registry, s.metadata, s.config.Rules(), rotationNow.Unix())
		if err != nil {
			t.Fatal(err)
		}
		earliest, latest := s.promotionBounds(forecast{providerState: providerRunning, simulation: c})
		at := simulateTimeToPromotion(t, s, interval, delay, time.Duration(random.Int64N(int64(interval)+1)))
		if at < time.Duration(earliest) || at > time.Duration(latest) {
			t.Fatalf("promoted after %v, want %v to %v (%d of %d observations, interval %v, delay %v)",
				at, earliest, latest, observed, required, interval, delay)
		}
	}
}

// simulateTimeToPromotion models a running provider whose next probe is due after first. As in
// package watch, a probe that validates a stable candidate starts the delay, and the first probe
// after the delay promotes it.
func simulateTimeToPromotion(t *testing.T, s *scenario, interval, delay, first time.Duration) time.Duration {
	t.Helper()
	r := s.registry
	deadline := time.Duration(-1)
	for at := first; at < 24*time.Hour; at += interval {
		next, _, err := r.Observe(s.metadata, s.config.Rules(), rotationNow.Unix())
		if err != nil {
			t.Fatal(err)
		}
		r = next
		if deadline < 0 && r.IsStable(s.config.Rules()) {
			deadline = at + delay
		}
		if next, _, err := r.Promote(s.metadata, s.config.Rules(), deadline >= 0 && at >= deadline, rotationNow.Unix()); err == nil {
			if next.Active().TransitVersion != 2 {
				t.Fatalf("version %d became active", next.Active().TransitVersion)
			}
			return at
		}
	}
	t.Fatal("not promoted within a day")
	return 0
}

// The current observation count applies even if the candidate was observed under an earlier
// configuration.
func TestSimulateRotationUsesCurrentRules(t *testing.T) {
	for _, c := range []struct{ oldRequired, observed, newRequired, want int }{
		{3, 2, 2, 1}, // counted, but not yet marked as stable
		{3, 3, 5, 2},
		{3, 3, 3, 0},
		{1, 0, 1, 1},
		{1024, 0, 1024, 1024},
	} {
		s := newScenario(t).rotate(2)
		s.config.Rotation.StableObservationCount = c.oldRequired
		s.probe(c.observed)
		got, err := simulateRotation(s.registry, s.metadata,
			registry.Rules{StableObservations: c.newRequired, RejectRollback: true}, rotationNow.Unix())
		if err != nil || got.observations != c.want || got.candidate.TransitVersion != 2 {
			t.Errorf("%+v: simulateRotation() = %+v, %v", c, got, err)
		}
	}
}

// startReportServer serves handler on a Unix socket until the test ends, and returns the socket
// path.
func startReportServer(t *testing.T, handler http.Handler) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "bk") // short enough for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := filepath.Join(dir, "report.sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return path
}

// newReportHandler serves a node report for r with the given promotion time, which is zero if
// unknown.
func newReportHandler(s *scenario, r *registry.Registry, promotionAt time.Time) http.Handler {
	v := status.New(status.Facts{
		Registry: r, Rules: s.config.Rules(), PromotionAt: promotionAt, MaxStaleness: time.Minute,
		Metadata: status.Metadata{ValidatedAt: time.Now(), ProbedAt: time.Now()},
	})
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		body, err := report.Encode(v.Report(time.Now(), report.Provider{
			Name: s.config.Transit.KeyIDScope.ProviderName, Version: "v1.0.0", Fingerprint: s.config.Fingerprint(),
		}))
		if err != nil {
			s.t.Error(err)
		}
		if r == nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = w.Write(body)
	})
}

// The running provider's estimate is used only if its registry matches the state file.
func TestPromotionTimeComesFromRunningProvider(t *testing.T) {
	soon := time.Now().Add(time.Hour).Truncate(time.Second)
	for name, c := range map[string]struct {
		handler  func(*scenario) http.Handler
		estimate report.Time
		when     string
	}{
		"delay running": {func(s *scenario) http.Handler { return newReportHandler(s, s.registry, soon) }, report.NewTime(soon),
			string(report.NewTime(soon)) + ", within 30s"},
		"delay elapsed": {func(s *scenario) http.Handler { return newReportHandler(s, s.registry, soon.Add(-2*time.Hour)) },
			report.NewTime(soon.Add(-2 * time.Hour)),
			"elapsed"},
		"delay not started": {func(s *scenario) http.Handler { return newReportHandler(s, s.registry, time.Time{}) }, "",
			"at least 2m"},
		"different generation": {func(s *scenario) http.Handler {
			r := s.registry
			s.rotate(3).probe(1)
			later := s.registry
			s.rotate(2).registry = r
			return newReportHandler(s, later, soon)
		}, "", "generation"},
		"no registry": {func(s *scenario) http.Handler { return newReportHandler(s, nil, time.Time{}) }, "", "no valid report"},
		"no report":   {func(*scenario) http.Handler { return http.NotFoundHandler() }, "", "no valid report"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t).rotate(2).probe(3)
			s.now = time.Now
			s.config.Server.ReportSocketPath = startReportServer(t, c.handler(s))
			r := s.buildRotationReport(t.Context(), stubResults(allChecks)).Rotation
			event := r.Upcoming[0]
			if r.Pending == nil || !r.Pending.Stable || r.Pending.EstimatedPromotion != c.estimate {
				t.Errorf("Pending = %+v, want a stable version with estimate %q", r.Pending, c.estimate)
			}
			if !strings.Contains(event.Description, "version 2 becomes active") || !strings.Contains(event.When, c.when) {
				t.Errorf("first event = %+v, want the promotion of version 2 with timing %q", event, c.when)
			}
		})
	}
}

func TestFetchCountdownToleratesUnavailableSocket(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	requestDone := make(chan struct{})
	path := startReportServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel() // Cancel the request instead of responding.
		<-r.Context().Done()
		close(requestDone)
	}))
	if c := fetchCountdown(ctx, path, "sha256:x"); c.known || !strings.Contains(c.unknownReason, "server.reportSocketPath") {
		t.Errorf("unresponsive socket: got %+v, want an unknown countdown with a reason", c)
	}
	<-requestDone
	if c := fetchCountdown(t.Context(), filepath.Join(t.TempDir(), "none.sock"), "sha256:x"); c.known || c.unknownReason == "" {
		t.Errorf("missing socket: got %+v, want an unknown countdown with a reason", c)
	}
}

func TestReportSocketIsQueriedOnlyForStableCandidate(t *testing.T) {
	for name, setup := range map[string]func(*scenario){
		"nothing pending":    func(*scenario) {},
		"not stable":         func(s *scenario) { s.rotate(2).probe(2) },
		"provider stopped":   func(s *scenario) { s.rotate(2).probe(3).running = nil },
		"before first start": func(s *scenario) { s.simulated = true },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t)
			setup(s)
			s.config.Server.ReportSocketPath = startReportServer(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				t.Error("unexpected request to the report socket")
			}))
			s.buildRotationReport(t.Context(), stubResults(allChecks))
		})
	}
}
