package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// newThreeVersionScenario returns a node with version 1 retired, 2 active and 3 pending.
func newThreeVersionScenario(t *testing.T) *scenario {
	t.Helper()
	return newScenario(t).rotate(2).probe(3).promote().rotate(3).probe(1)
}

func TestKeyReportComparesRegistryWithTransit(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scenario)
		want   []string // InTransit of versions 1, 2, 3
		known  []bool   // Known for each version that OpenBao lists
	}{
		"agrees":   {func(*scenario) {}, []string{"agrees", "agrees", "agrees"}, []bool{true, true, true}},
		"not read": {func(s *scenario) { s.clearMetadata() }, []string{"", "", ""}, nil},
		"min_decryption_version": {func(s *scenario) { s.setMinVersions(2, 0) },
			[]string{"blocked", "agrees", "agrees"}, []bool{true, true}},
		"not listed": {func(s *scenario) { delete(s.metadata.CreatedAtUnix, 2) },
			[]string{"agrees", "missing", "agrees"}, []bool{true, true}},
		"creation time differs": {func(s *scenario) { s.metadata.CreatedAtUnix[3]++ },
			[]string{"agrees", "agrees", "differs"}, []bool{true, true, true}},
		"rolled back": {func(s *scenario) { s.rotate(2) }, []string{"agrees", "agrees", "missing"}, []bool{true, true}},
		"newer versions": {func(s *scenario) { s.rotate(5) },
			[]string{"agrees", "agrees", "agrees"}, []bool{true, true, true, false, false}},
		"min_available_version": {func(s *scenario) { s.metadata.MinAvailable, s.key.MinAvailable = 2, 2 },
			[]string{"blocked", "agrees", "agrees"}, []bool{true, true, true}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newThreeVersionScenario(t)
			c.change(s)
			r := s.buildKeyReport(stubResults(allChecks))
			if r.Registry.ComparedWithTransit != (c.known != nil) ||
				r.Registry.StateHash != s.registry.Hash() || r.Registry.Generation != s.registry.Generation() {
				t.Errorf("registry section %+v does not match the registry", r.Registry)
			}
			var inTransit, states []string
			for i, got := range r.Registry.Snapshots {
				inTransit, states = append(inTransit, got.InTransit), append(states, string(got.State))
				if e := s.registry.Entries()[i]; got.TransitVersion != i+1 || got.KeyIDHash != e.Binding.KeyIDHash() {
					t.Errorf("snapshot %d = %+v, which does not match the registry entry", i+1, got)
				}
			}
			if !slices.Equal(inTransit, c.want) || !slices.Equal(states, []string{"retired", "active", "pending"}) {
				t.Errorf("InTransit = %q with states %q, want %q with retired, active, pending", inTransit, states, c.want)
			}
			if c.known == nil {
				if r.Transit != nil {
					t.Errorf("Transit = %+v, want nil without metadata", r.Transit)
				}
				return
			}
			var known []bool
			for _, v := range r.Transit.Versions {
				known = append(known, v.Known)
				if want := s.metadata.CreatedAtUnix[v.Version]; v.CreatedAt == "" || want == 0 {
					t.Errorf("version %d is unexpected or has no creation time (%q)", v.Version, v.CreatedAt)
				}
			}
			if !slices.Equal(known, c.known) {
				t.Errorf("Known = %v, want %v", known, c.known)
			}
		})
	}
}

func TestKeyReportRedactsUnknownKeyType(t *testing.T) {
	for name, wantVerbatim := range map[string]bool{"aes256-gcm96": true, "ed25519": true, "canary-type": false, "": false} {
		s := newScenario(t)
		s.key.Type = name
		if got := s.buildKeyReport(stubResults(allChecks)).Transit.Type; got == "" ||
			(got == name) != wantVerbatim || strings.Contains(got, "canary") {
			t.Errorf("type %q is reported as %q, want verbatim = %v", name, got, wantVerbatim)
		}
	}
}

func TestKeyReportFailsWithoutMetadata(t *testing.T) {
	s := newThreeVersionScenario(t).clearMetadata()
	checks := stubResults(allChecks)
	i := slices.Index(allChecks, transitKey)
	checks[i].Result, checks[i].SkippedBecause = report.Skip, []string{authLogin}
	r := s.buildKeyReport(checks).Finalize(output.KindRotation)
	if c := r.Checks[i]; r.Result != report.Fail || c.Result != report.Fail || c.Reason != "metadata_read_failed" || c.NextStep == "" {
		t.Errorf("got result %s and check %+v, want a failure with reason metadata_read_failed", r.Result, c)
	}
	if checks[i].Result != report.Skip {
		t.Error("the caller's checks were changed")
	}
	// No failure is added if another check already failed.
	checks[0].Result = report.Fail
	if r := s.buildKeyReport(checks); !slices.EqualFunc(r.Checks, checks,
		func(a, b report.Check) bool { return a.ID == b.ID && a.Result == b.Result }) {
		t.Errorf("Checks = %+v, want them unchanged", r.Checks)
	}
}

// A removed version that is below min_decryption_version is listed but does not block rotation.
func TestRotationReportListsRemovedVersion(t *testing.T) {
	s := newScenario(t).rotate(2).probe(3).promote()
	next, _, err := s.registry.Retire(s.metadata, s.config.Rules(), 2)
	if err != nil {
		t.Fatal(err)
	}
	s.registry = next
	s.setMinVersions(2, 0)
	r := s.buildRotationReport(t.Context(), stubResults(allChecks))
	if got := r.Registry.Snapshots[0]; string(got.State) != string(registry.Removed) || got.InTransit != output.Blocked {
		t.Errorf("version 1 = %+v, want removed and blocked", got)
	}
	if got := r.Rotation; got.State != report.RotationActive || got.ActiveVersion != 2 {
		t.Errorf("Rotation = %+v, want version 2 active", got)
	}
}

func TestVerifyRotationReports(t *testing.T) {
	var all strings.Builder
	for _, c := range []struct {
		name    string
		setup   func(*scenario)
		failing []string
	}{
		{"steady", func(*scenario) {}, nil},
		{"unobserved", func(s *scenario) { s.rotate(2) }, nil},
		{"pending", func(s *scenario) { s.rotate(2).probe(1) }, nil},
		{"promoted", func(s *scenario) { s.rotate(2).probe(3).promote() }, nil},
		{"failed", func(s *scenario) { s.rotate(2).probe(3).promote() }, []string{transitRoundTrip}},
		{"not-compared", func(s *scenario) { s.rotate(2).probe(3).promote().clearMetadata() }, []string{transitKey}},
	} {
		s := newScenario(t)
		c.setup(s)
		r := s.buildVerificationReport(t.Context(), stubResults(report.CheckIDs, c.failing...)).Finalize(output.KindRotation)
		if r.Confidence != report.ConfidenceLimited || !slices.Equal(r.Limitations, report.Limitations) {
			t.Errorf("%s: got confidence %q and limitations %q, want limited confidence and the standard limitations",
				c.name, r.Confidence, r.Limitations)
		}
		fmt.Fprintf(&all, "# %s\n%s\n", c.name, formatRotation(t, s.checkEnv, r))
	}
	goldentest.Check(t, "testdata/verify-rotation.txt", all.String())
}

// Administrators use the result to approve a change, so a skipped check must prevent a pass.
func TestVerifyRotationReportsSkippedChecksAsUnknown(t *testing.T) {
	s := newScenario(t)
	s.running = nil
	checks := stubResults(report.CheckIDs)
	i := slices.Index(report.CheckIDs, statusConsistency)
	checks[i].Result, checks[i].SkippedBecause = report.Skip, []string{socketKMS}
	checks[0].Result, checks[0].Message = report.Skip, "skip message"
	r := s.buildVerificationReport(t.Context(), checks).Finalize(output.KindRotation)
	if r.Result != report.Unknown {
		t.Errorf("Result = %s, want unknown", r.Result)
	}
	for index, wantText := range map[int]string{i: "server.socketPath", 0: "skip message"} {
		if c := r.Checks[index]; c.Result != report.Unknown || c.Reason != "not_evaluated" ||
			!strings.Contains(c.Message, wantText) || c.NextStep == "" {
			t.Errorf("%s = %+v, want an unknown, not_evaluated check containing %q", c.ID, c, wantText)
		}
	}
	// Before the first start, the only remedy is to start the provider.
	s.simulated = true
	if r := s.buildVerificationReport(t.Context(), checks); report.WorstResult(r.Checks) != report.Warn ||
		!strings.HasPrefix(r.Checks[0].NextStep, "start the provider") {
		t.Errorf("%s without state = %+v, want advice to start the provider", r.Checks[0].ID, r.Checks[0])
	}
	// In memory mode, the absence of a state file says nothing about earlier starts.
	fileState := s.config.State
	s.config.State = config.State{Mode: config.InMemory}
	if got := report.WorstResult(s.buildVerificationReport(t.Context(), checks).Checks); got != report.Unknown {
		t.Errorf("result for a stopped provider in memory mode = %s, want unknown", got)
	}
	s.simulated, s.config.State = false, fileState
	// If a check failed, skipped checks remain skipped.
	checks[1].Result = report.Fail
	if r := s.buildVerificationReport(t.Context(), checks); r.Checks[i].Result != report.Skip {
		t.Errorf("%s = %+v, want skip", statusConsistency, r.Checks[i])
	} else if want := "key_id"; !strings.Contains(r.Checks[i].Message, want) {
		t.Errorf("%s has message %q, want it to contain %q", statusConsistency, r.Checks[i].Message, want)
	}
}

func TestCommandsUseOnlyDefinedChecks(t *testing.T) {
	for name, ids := range map[string][]string{"retire-versions": changeChecks, "verify-rotation": report.CheckIDs} {
		for _, id := range ids {
			if !slices.ContainsFunc(checkTable, func(c check) bool { return c.id == id }) {
				t.Errorf("%s: checkTable does not define %s", name, id)
			}
		}
	}
}
