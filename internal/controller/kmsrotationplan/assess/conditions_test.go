package assess_test

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

const (
	isTrue    = metav1.ConditionTrue
	isFalse   = metav1.ConditionFalse
	isUnknown = metav1.ConditionUnknown
)

func TestConditions(t *testing.T) {
	checkGoldenMessages(t)
	empty := func(f *fixture) { f.nodes = map[string]*fakeNode{} }
	stale := func(f *fixture) { f.nodes["cp-2"].reportedAt = f.now.Add(-3 * time.Minute) }
	check := func(result report.Result) func(*fixture) {
		return func(f *fixture) {
			f.nodes["cp-2"].checks = map[string]report.Result{report.CheckRegistryState: result}
		}
	}
	cases := []struct {
		name          string
		setup         func(*fixture)
		condition     string
		status        metav1.ConditionStatus
		reason        string
		wantInMessage []string
	}{
		{"all report", func(*fixture) {},
			v1alpha1.ConditionNodesReporting, isTrue, assess.ReasonAllReporting, []string{"cp-1, cp-2 and cp-3", "3m0s"}},
		{"no nodes, reporting", empty, v1alpha1.ConditionNodesReporting, isUnknown, assess.ReasonNoNodes, []string{"spec.nodes"}},
		{"an old report", stale, v1alpha1.ConditionNodesReporting, isFalse, assess.ReasonReportsTooOld, []string{"cp-2", "3m0s"}},
		{"a report from the future", func(f *fixture) { f.nodes["cp-2"].reportedAt = f.now.Add(31 * time.Second) },
			v1alpha1.ConditionNodesReporting, isFalse, assess.ReasonReportsUnusable, []string{"cp-2"}},
		{"clock skew within tolerance", func(f *fixture) { f.nodes["cp-2"].reportedAt = f.now.Add(30 * time.Second) },
			v1alpha1.ConditionNodesReporting, isTrue, assess.ReasonAllReporting, nil},
		{"a report of another provider", func(f *fixture) { f.nodes["cp-2"].provider = "other" },
			v1alpha1.ConditionNodesReporting, isFalse, assess.ReasonReportsUnusable, []string{"cp-2", "name other", "spec.providerName"}},

		{"all agree", func(*fixture) {}, v1alpha1.ConditionConverged, isTrue, assess.ReasonAllAgree, []string{"version 3"}},
		{"one pending", func(f *fixture) { f.nodes["cp-3"].observe(4) },
			v1alpha1.ConditionConverged, isFalse, assess.ReasonRotationPending, []string{"cp-3 (version 4"}},
		{"one behind", func(f *fixture) { f.nodes["cp-3"].active = 2 },
			v1alpha1.ConditionConverged, isFalse, assess.ReasonKeysDiffer,
			[]string{"cp-3", "version 2", "cp-1 and cp-2", "version 3", "verify-rotation"}},
		{"one not ready", func(f *fixture) { f.nodes["cp-3"].reasons = []string{"status_stale", "auth_failed"} },
			v1alpha1.ConditionConverged, isFalse, assess.ReasonNodesNotReady, []string{"cp-3 (status_stale, auth_failed)", "doctor"}},
		{"one starting", func(f *fixture) {
			f.nodes["cp-3"].starting, f.nodes["cp-3"].reasons = true, []string{"starting"}
		}, v1alpha1.ConditionConverged, isFalse, assess.ReasonNodesNotReady, []string{"cp-3 (starting)"}},
		{"one not reporting", stale, v1alpha1.ConditionConverged, isFalse, assess.ReasonNodesNotReporting, []string{"cp-2"}},
		{"no nodes, converged", empty, v1alpha1.ConditionConverged, isUnknown, assess.ReasonNoNodes, nil},

		{"settling", func(*fixture) {}, v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonSettling, []string{"2026-11-30T06:05:00Z"}},
		{"not converged", stale, v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonNotConverged, []string{"cp-2"}},
		{"two keys of one version, rewrite", func(f *fixture) { f.nodes["cp-2"].retiredKeySeed = "other" },
			v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonNodesDiverged, []string{"cp-2: version 1"}},
		{"different fingerprints", func(f *fixture) { f.nodes["cp-2"].fingerprint = "other" },
			v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonNodesDiverged, []string{"cp-2: cfg1.other"}},
		{"a failed check, rewrite", check(report.Fail),
			v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonChecksFailed, []string{"cp-2 (registry.state)"}},
		{"no nodes, rewrite", empty, v1alpha1.ConditionRewriteSafe, isUnknown, assess.ReasonNoNodes, nil},

		{"all passed", func(*fixture) {}, v1alpha1.ConditionPreflightPassed, isTrue, assess.ReasonAllPassed, nil},
		{"a warning", check(report.Warn),
			v1alpha1.ConditionPreflightPassed, isTrue, assess.ReasonPassedWithWarnings,
			[]string{"cp-2 (registry.state)", "verify-rotation"}},
		{"a failure", check(report.Fail),
			v1alpha1.ConditionPreflightPassed, isFalse, assess.ReasonChecksFailed, []string{"cp-2 (registry.state)", "verify-rotation"}},
		{"an unknown result", check(report.Unknown),
			v1alpha1.ConditionPreflightPassed, isUnknown, assess.ReasonChecksUnknown, []string{"cp-2 (registry.state)"}},
		{"an unrecognized result", check("later"),
			v1alpha1.ConditionPreflightPassed, isUnknown, assess.ReasonChecksUnknown, []string{"cp-2 (registry.state)"}},
		{"preflight with an expired report", stale,
			v1alpha1.ConditionPreflightPassed, isUnknown, assess.ReasonNodesNotReporting, []string{"cp-2"}},
		{"no maximum age", func(f *fixture) { f.plan.Spec.ReportMaxAge.Duration = 0; stale(f) },
			v1alpha1.ConditionNodesReporting, isFalse, assess.ReasonReportsTooOld, []string{"3m0s"}},
		{"no nodes, preflight", empty, v1alpha1.ConditionPreflightPassed, isUnknown, assess.ReasonNoNodes, nil},

		{"consistent", func(*fixture) {}, v1alpha1.ConditionStalled, isFalse, string(v1alpha1.Settling), nil},
		{"two keys of one version", func(f *fixture) { f.nodes["cp-2"].keySeed = "other" },
			v1alpha1.ConditionStalled, isTrue, assess.ReasonNodesDiverged, []string{"cp-1 and cp-3", "version 1", "cp-2: version 1"}},
		{"a version in use is removed elsewhere", func(f *fixture) { f.nodes["cp-2"].active = 2; f.nodes["cp-1"].retire(3) },
			v1alpha1.ConditionStalled, isTrue, assess.ReasonNodesDiverged, []string{"cp-2", "version 2", "cp-1", "restore-versions"}},
		{"no nodes, stalled", empty, v1alpha1.ConditionStalled, isTrue, assess.ReasonNoNodes, nil},

		{"not ready while settling", func(*fixture) {}, v1alpha1.ConditionReady, isFalse, string(v1alpha1.Settling), nil},
		{"not ready when degraded", func(f *fixture) { f.nodes["cp-2"].keySeed = "other" },
			v1alpha1.ConditionReady, isFalse, assess.ReasonNodesDiverged, nil},
		{"not ready while rotating", func(f *fixture) { f.nodes["cp-3"].observe(4) },
			v1alpha1.ConditionReady, isFalse, assess.ReasonRotationPending, []string{"cp-3"}},
		{"not ready with an expired report", stale, v1alpha1.ConditionReady, isFalse, assess.ReasonReportsTooOld, []string{"cp-2"}},
		{"ready without nodes", empty, v1alpha1.ConditionReady, isFalse, assess.ReasonNoNodes, nil},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			c.setup(f)
			f.evaluate()
			f.expectCondition(c.condition, c.status, c.reason, c.wantInMessage...)
			if s := &f.plan.Status; len(s.Conditions) != 9 || s.ObservedGeneration != 1 {
				t.Errorf("got %d conditions and observedGeneration %d, want 9 and 1", len(s.Conditions), s.ObservedGeneration)
			}
			for _, got := range f.plan.Status.Conditions {
				if got.ObservedGeneration != 1 || !got.LastTransitionTime.Time.Equal(start) || got.Message == "" || got.Reason == "" {
					t.Errorf("incomplete condition %+v", got)
				}
			}
		})
	}
}

func TestMissingAndEmptyReports(t *testing.T) {
	checkGoldenMessages(t)
	for _, c := range []struct {
		name   string
		mutate func(assess.Input)
		code   string
	}{
		{"none", func(in assess.Input) { removeReport(in, "cp-2") }, assess.NodeReportMissing},
		{"without a document", func(in assess.Input) { reportOf(in, "cp-2").Status.Report = nil }, assess.NodeReportEmpty},
		{"another provider's document", func(in assess.Input) { reportOf(in, "cp-2").Status.Report.Provider.Name = "other" },
			assess.NodeReportOtherProvider},
		{"without a time", func(in assess.Input) { reportOf(in, "cp-2").Status.ObservedAt = nil }, assess.NodeReportEmpty},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			f.evaluate()
			in := f.input()
			c.mutate(in)
			f.evaluateInput(in)
			reason := assess.ReasonReportsMissing
			if c.code == assess.NodeReportOtherProvider {
				reason = assess.ReasonReportsUnusable
			}
			f.expectCondition(v1alpha1.ConditionNodesReporting, isFalse, reason, "cp-2")
			n := f.node("cp-2")
			if n.Ready || len(n.Reasons) != 1 || n.Reasons[0] != c.code {
				t.Errorf("node %+v, want not ready for %s", n, c.code)
			}
			// The last known registry data is preserved.
			if n.Generation != 7 || n.StateHash != stateHash("cp-2") || n.TransitVersion != 3 || !n.LastSeen.Time.Equal(start) {
				t.Errorf("node lost its last known state: %+v", n)
			}
			if got := f.plan.Status.Summary.Nodes; got != "2/3" {
				t.Errorf("summary = %s, want 2/3", got)
			}
		})
	}
}

func TestNodeStatusMirrorsReport(t *testing.T) {
	f := newFixture(t)
	m := f.nodes["cp-2"]
	m.observe(4)
	m.reasons = []string{"deep_probe_failed"}
	m.checks = map[string]report.Result{report.CheckTransitRoundTrip: report.Fail, report.CheckRegistryState: report.Warn}
	f.evaluate()
	n := f.node("cp-2")
	if n.Ready || n.Reasons[0] != "deep_probe_failed" || n.KeyIDHash != keyHash("", 3) ||
		n.RotationState != "pending" || n.Generation != 8 ||
		n.StateHash != stateHash("cp-2/observe 4") || n.Checkpoint != "confirmed" ||
		n.ProviderVersion != "1.0.0" || !n.LastSeen.Time.Equal(start) {
		t.Errorf("unexpected node status %+v", n)
	}
	if p := n.Pending; p == nil || p.Version != 4 || p.Observations != 3 || p.Required != 3 || !p.Stable ||
		!p.EstimatedPromotion.Time.Equal(start.Add(time.Minute)) {
		t.Errorf("unexpected pending version %+v", p)
	}
	if p := n.Preflight; p.Result != "fail" || len(p.Failed) != 1 || p.Failed[0] != report.CheckTransitRoundTrip {
		t.Errorf("unexpected preflight status %+v", p)
	}
}

func TestTransitionTimes(t *testing.T) {
	f := newFixture(t)
	f.evaluate()
	f.advance(5 * time.Minute)
	safe := findCondition(t, &f.plan.Status, v1alpha1.ConditionRewriteSafe)
	if want := start.Add(5 * time.Minute); !safe.LastTransitionTime.Time.Equal(want) {
		t.Errorf("RewriteSafe changed at %s, want %s", safe.LastTransitionTime, want)
	}
	if c := findCondition(t, &f.plan.Status, v1alpha1.ConditionConverged); !c.LastTransitionTime.Time.Equal(start) {
		t.Errorf("Converged changed at %s, want %s", c.LastTransitionTime, start)
	}
	f.plan.Generation = 2
	f.evaluate()
	if c := findCondition(t, &f.plan.Status,
		v1alpha1.ConditionConverged); !c.LastTransitionTime.Time.Equal(start) || c.ObservedGeneration != 2 {
		t.Errorf("condition = %+v, want generation 2 and an unchanged transition time", c)
	}
}
