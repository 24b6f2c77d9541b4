package doctor

import (
	"context"
	"fmt"
	"maps"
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
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// rotationCases are the scenarios in testdata/rotation-states.txt, with the checks that fail in
// each.
var rotationCases = map[string]struct {
	setup   func(*scenario)
	failing []string
}{
	"steady":             {func(*scenario) {}, nil},
	"unobserved":         {func(s *scenario) { s.rotate(2) }, nil},
	"pending":            {func(s *scenario) { s.rotate(2).probe(1) }, nil},
	"stable":             {func(s *scenario) { s.rotate(2).probe(3) }, nil},
	"promoted":           {func(s *scenario) { s.rotate(2).probe(3).promote() }, nil},
	"superseded":         {func(s *scenario) { s.rotate(2).probe(2).rotate(5) }, nil},
	"encryption-blocked": {func(s *scenario) { s.rotate(2).probe(1).setMinVersions(1, 2) }, []string{registryMetadata}},
	"stopped-pending":    {func(s *scenario) { s.rotate(2).probe(1).running = nil }, nil},
	"blocked": {func(s *scenario) { s.rotate(2).probe(3).promote().rotate(3).setMinVersions(2, 0) },
		[]string{registryMetadata}},
	"rolled-back":         {func(s *scenario) { s.rotate(2).probe(1).rotate(1) }, []string{registryMetadata}},
	"drift":               {func(s *scenario) { s.rotate(2).metadata.CreatedAtUnix[1]++ }, []string{registryMetadata}},
	"other-configuration": {func(s *scenario) { s.rotate(2).config.Transit.KeyName = "canary-other" }, []string{registryState}},
	"not-compared":        {func(s *scenario) { s.rotate(2).probe(2).clearMetadata() }, []string{transitKey}},
	"before-first-start":  {func(s *scenario) { s.simulated, s.running = true, nil }, nil},
	"no-registry":         {func(s *scenario) { s.registry = nil }, []string{registryState}},
}

func TestRotationStates(t *testing.T) {
	var all strings.Builder
	for _, name := range slices.Sorted(maps.Keys(rotationCases)) {
		s := newScenario(t)
		rotationCases[name].setup(s)
		r := s.buildRotationReport(t.Context(), stubResults(allChecks, rotationCases[name].failing...)).Finalize(output.KindRotation)
		fmt.Fprintf(&all, "# %s\n%s\n", name, formatRotation(t, s.checkEnv, r))
	}
	goldentest.Check(t, "testdata/rotation-states.txt", all.String())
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
	}{
		"delay running": {func(s *scenario) http.Handler { return newReportHandler(s, s.registry, soon) }, report.NewTime(soon)},
		"delay elapsed": {func(s *scenario) http.Handler { return newReportHandler(s, s.registry, soon.Add(-2*time.Hour)) },
			report.NewTime(soon.Add(-2 * time.Hour))},
		"delay not started": {func(s *scenario) http.Handler { return newReportHandler(s, s.registry, time.Time{}) }, ""},
		"different generation": {func(s *scenario) http.Handler {
			r := s.registry
			s.rotate(3).probe(1)
			later := s.registry
			s.rotate(2).registry = r
			return newReportHandler(s, later, soon)
		}, ""},
		"no registry": {func(s *scenario) http.Handler { return newReportHandler(s, nil, time.Time{}) }, ""},
		"no report":   {func(*scenario) http.Handler { return http.NotFoundHandler() }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t).rotate(2).probe(3)
			s.now = time.Now
			s.config.Server.ReportSocketPath = startReportServer(t, c.handler(s))
			r := s.buildRotationReport(t.Context(), stubResults(allChecks)).Rotation
			if r.Pending == nil || !r.Pending.Stable || r.Pending.EstimatedPromotion != c.estimate {
				t.Errorf("Pending = %+v, want a stable version with estimate %q", r.Pending, c.estimate)
			}
		})
	}
}

func TestFetchPromotionTimeToleratesUnavailableSocket(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	requestDone := make(chan struct{})
	path := startReportServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel() // Cancel the request instead of responding.
		<-r.Context().Done()
		close(requestDone)
	}))
	if got := fetchPromotionTime(ctx, path, "sha256:x"); got != "" {
		t.Errorf("unresponsive socket: got %q, want no time", got)
	}
	<-requestDone
	if got := fetchPromotionTime(t.Context(), filepath.Join(t.TempDir(), "none.sock"), "sha256:x"); got != "" {
		t.Errorf("missing socket: got %q, want no time", got)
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
