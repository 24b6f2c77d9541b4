package doctor

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
)

// manualProbes sets intervals so long that the provider probes only at startup. A test triggers
// each observation by restarting the provider.
var manualProbes = map[string]any{
	"status.probeInterval":                   "12h",
	"status.deepProbeInterval":               "12h",
	"status.statusMaxStaleness":              "24h",
	"rotation.activationDelay":               "1h",
	"rotation.requireStableObservationCount": 3,
}

// allowedRequests lists the OpenBao requests that verify-rotation can send.
var allowedRequests = []string{"update " + framework.JWTMount + "/login",
	"read " + mount + "/keys/" + key, "read " + mount + "/config/keys", "read sys/internal/ui/mounts/" + mount,
	"update " + mount + "/encrypt/" + key, "update " + mount + "/decrypt/" + key}

// rotationReport adds assertions to the report of verify-rotation.
type rotationReport struct{ *output.Report }

// verifyRotation runs verify-rotation and checks that it leaves the state unchanged and sends only
// allowed requests. The provider must be stopped or use manualProbes.
func verifyRotation(t *testing.T, node *testNode) rotationReport {
	t.Helper()
	state := filepath.Dir(node.files.State)
	before := readTree(t, state)
	earlier, err := node.bao.AuditEntries(0)
	must.Succeed(t, err)
	r := runCommand(t, node, doctor.VerifyRotation)
	if after := readTree(t, state); !maps.Equal(before, after) {
		t.Errorf("the state changed:\nbefore %v\nafter  %v", before, after)
	}
	requests, err := node.bao.AuditEntries(len(earlier))
	must.Succeed(t, err)
	for _, a := range requests {
		if request := a.Operation + " " + a.Path; !slices.Contains(allowedRequests, request) {
			t.Errorf("unexpected request %q", request)
		}
	}
	return rotationReport{r}
}

func (r rotationReport) assertResult(t *testing.T, want report.Result) {
	t.Helper()
	if r.Result != want {
		t.Errorf("the result is %s, want %s: %+v", r.Result, want, r.Checks)
	}
}

// assertSnapshots verifies each version's local state and status in OpenBao, in the format "1
// retired agrees".
func (r rotationReport) assertSnapshots(t *testing.T, compared bool, want ...string) {
	t.Helper()
	if r.Registry == nil {
		t.Errorf("%s has no registry", r.Kind)
		return
	}
	var got []string
	for _, s := range r.Registry.Snapshots {
		got = append(got, strings.TrimRight(fmt.Sprintf("%d %s %s", s.TransitVersion, s.State, s.InTransit), " "))
	}
	if r.Registry.ComparedWithTransit != compared || (r.Transit != nil) != compared || !slices.Equal(got, want) {
		t.Errorf("%s: compared %v, versions %q, want %v %q", r.Kind, r.Registry.ComparedWithTransit, got, compared, want)
	}
}

// assertRotation verifies the rotation state and the active version.
func (r rotationReport) assertRotation(t *testing.T, state string, active int) {
	t.Helper()
	if string(r.Rotation.State) != state || r.Rotation.ActiveVersion != active {
		t.Errorf("%s: %s with version %d active, want %s with %d", r.Kind,
			r.Rotation.State, r.Rotation.ActiveVersion, state, active)
	}
}

// assertPending verifies the pending version and its observation count.
func (r rotationReport) assertPending(t *testing.T, version, count int, stable bool) {
	t.Helper()
	if p := r.Rotation.Pending; p == nil || p.TransitVersion != version ||
		p.Observations != count || p.Required != 3 || p.Stable != stable {
		t.Errorf("%s: pending is %+v, want version %d with %d observations, stable %v", r.Kind, p, version, count, stable)
	}
}

func (node *testNode) rotateKey(t *testing.T, want int) {
	t.Helper()
	if latest, err := node.bao.Rotate(t.Context(), key); err != nil || latest != want {
		t.Fatalf("rotated to %d, %v, want %d", latest, err, want)
	}
}

// observeOnce restarts the provider, which records one observation.
func (node *testNode) observeOnce(t *testing.T) {
	t.Helper()
	if node.provider != nil {
		node.stopProvider(t)
	}
	node.startProvider(t)
}

// promoteVersion runs the provider with short intervals until version is active, then stops it.
func (node *testNode) promoteVersion(t *testing.T, version int) {
	t.Helper()
	if node.provider != nil {
		node.stopProvider(t)
	}
	before := maps.Clone(node.fields)
	node.configure(t, map[string]any{"status.probeInterval": "100ms", "rotation.activationDelay": "100ms"})
	node.startProvider(t)
	poll.UntilSuccess(t, fmt.Sprintf("version %d to become active", version), func() error {
		r := doctor.VerifyRotation(t.Context(), node.options())
		if r.Rotation.ActiveVersion != version {
			return fmt.Errorf("version %d is active", r.Rotation.ActiveVersion)
		}
		return nil
	})
	node.stopProvider(t)
	node.configure(t, before)
}

func TestReportsAtEachRotationStage(t *testing.T) {
	t.Parallel()
	node := newIsolatedNode(t, nodeOptions{fields: maps.Clone(manualProbes)})

	// Before the first start, the report contains no registry.
	r := verifyRotation(t, node)
	if r.Registry != nil || len(r.Transit.Versions) != 1 || r.Transit.Versions[0].Known {
		t.Errorf("%s before the first start: got %+v and %+v, want no registry and one unknown version",
			r.Kind, r.Registry, r.Transit)
	}
	r.assertRotation(t, "unknown", 0)

	node.startProvider(t)
	r = verifyRotation(t, node)
	r.assertResult(t, report.Pass)
	r.assertSnapshots(t, true, "1 active agrees")
	r.assertRotation(t, "active", 1)
	if r.Confidence != "limited" || len(r.Limitations) == 0 {
		t.Errorf("got confidence %q and limitations %q, want limited confidence", r.Confidence, r.Limitations)
	}
	assertPassed(t, r.Report, "transit.roundtrip", "status.consistency", "registry.checkpoint")

	// The key is rotated, but the provider has not observed it yet.
	node.rotateKey(t, 2)
	r = verifyRotation(t, node)
	r.assertResult(t, report.Pass)
	r.assertSnapshots(t, true, "1 active agrees")
	r.assertRotation(t, "active", 1)
	if v := r.Transit.Versions; len(v) != 2 || !v[0].Known || v[1].Known {
		t.Errorf("Transit.Versions = %+v, want version 1 known and version 2 unknown", v)
	}

	node.observeOnce(t)
	r = verifyRotation(t, node)
	r.assertResult(t, report.Pass)
	r.assertSnapshots(t, true, "1 active agrees", "2 pending agrees")
	r.assertPending(t, 2, 1, false)
	r.assertRotation(t, "pending", 1)

	// While the provider is stopped, promotion waits and the served key_id cannot be checked.
	node.stopProvider(t)
	r = verifyRotation(t, node)
	r.assertRotation(t, "pending", 1)
	assertFindings(t, r.Report, "status.consistency")
	assertCheck(t, r.Report, "status.consistency", report.Unknown, "not_evaluated", "start the provider")

	node.observeOnce(t)
	restartedAt := time.Now()
	node.observeOnce(t)
	r = verifyRotation(t, node)
	r.assertResult(t, report.Pass)
	r.assertPending(t, 2, 3, true)
	assertPromotionEstimate(t, r, restartedAt)

	// min_encryption_version blocks the active version.
	must.Succeed(t, node.bao.ConfigureKey(t.Context(), key, map[string]any{"min_encryption_version": 2}))
	r = verifyRotation(t, node)
	r.assertResult(t, report.Fail)
	r.assertRotation(t, "pending", 1)
	assertCheck(t, r.Report, "registry.metadata", report.Fail, "encryption_blocked")
	assertCheck(t, r.Report, "transit.roundtrip", report.Fail, "encryption_blocked")

	node.promoteVersion(t, 2)
	node.startProvider(t)
	r = verifyRotation(t, node)
	r.assertResult(t, report.Pass)
	r.assertSnapshots(t, true, "1 retired agrees", "2 active agrees")
	r.assertRotation(t, "active", 2)
	if next := r.Next; len(next) != 2 || len(next[1].Commands) != 1 ||
		!strings.HasSuffix(next[1].Commands[0], "retire-versions --before-version 2") {
		t.Errorf("Next = %+v, want two steps that end with the retire-versions command", next)
	}
}

// assertPromotionEstimate verifies that the report uses the running provider's estimate. The
// activation delay of 1h must have started after notBefore.
func assertPromotionEstimate(t *testing.T, r rotationReport, notBefore time.Time) {
	t.Helper()
	estimate := r.Rotation.Pending.EstimatedPromotion
	at, err := time.Parse(time.RFC3339, string(estimate))
	if err != nil {
		t.Errorf("%s: invalid EstimatedPromotion %q", r.Kind, estimate)
		return
	}
	if start := at.Add(-time.Hour); start.Before(notBefore.Add(-time.Second)) || time.Until(start) > time.Second {
		t.Errorf("%s: the estimate implies that the delay started at %v, want between %v and now", r.Kind, start, notBefore)
	}
	r.assertRotation(t, "pending", 1)
}
