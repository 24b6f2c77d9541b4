package planclient

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/plantest"
)

// retireFixture is a cluster of three nodes that can retire the versions below 3.
type retireFixture struct {
	assess.Input
	planner retirementPlanner
	round   scanRound
	// approved is the retirement that the manager approved in this state.
	approved *retirement.Retirement
}

func newRetireFixture(t *testing.T) *retireFixture {
	t.Helper()
	stages := plantest.Stages(t, time.Date(2026, 11, 30, 6, 0, 0, 0, time.UTC))
	stage := stages[slices.IndexFunc(stages, func(s plantest.Stage) bool { return s.Plan.Spec.Retirement != nil })]
	f := &retireFixture{
		Input:    assess.Input{Plan: stage.Plan, Nodes: stage.Plan.Spec.Nodes.Names, Now: stage.Now},
		planner:  retirementPlanner{RetireOptions{PlanName: stage.Plan.Name, Before: 3, Backups: "CHG-1043", Command: "kubectl baokms"}},
		round:    scanRound{startedAt: report.NewTime(stage.Now), scans: stage.Plan.Spec.Retirement.DeepCopy().Scans, canRepeat: true},
		approved: stage.Plan.Spec.Retirement,
	}
	f.Plan.Spec.Retirement, f.Plan.Status.Retirement = nil, nil
	for _, r := range stage.Reports {
		f.Reports = append(f.Reports, *r)
	}
	return f
}

// addOldVersion returns scan with objects that need version 2.
func addOldVersion(scan retirement.Scan, live, retained int64) retirement.Scan {
	scan.Needs = append(slices.Clone(scan.Needs), retirement.ScanNeed{ProviderName: plantest.Provider,
		KeyIDHash: plantest.KeyHash(2), TransitVersion: 2, Resource: "secrets", Live: live, Retained: retained})
	return scan
}

// assertWait requires a reason that contains want or, if want is empty, no reason.
func assertWait(t *testing.T, reason, want string) {
	t.Helper()
	if (reason == "") != (want == "") || !strings.Contains(reason, want) {
		t.Errorf("reason to wait = %q, want %q", reason, want)
	}
}

func TestPlannerDecidesWhenToScan(t *testing.T) {
	for _, c := range []struct {
		name          string
		change        func(*retireFixture)
		wait, refusal string
	}{
		{"settled", func(*retireFixture) {}, "", ""},
		{"minimum above the kept version", func(f *retireFixture) { f.planner.Before = 2 }, "", ""},
		{"revision read after settling", func(f *retireFixture) { f.planner.AfterRevisions = []int64{20} }, "", ""},
		{"revision read before settling", func(f *retireFixture) {
			f.planner.AfterRevisions, f.Plan.Status.EncryptionMinimum.Settled = []int64{20}, false
		}, "", "--after-revision"},
		{"outdated status", func(f *retireFixture) { f.Plan.Generation++ }, "manager", ""},
		{"expired status", func(f *retireFixture) { f.Now = f.Plan.Status.ValidUntil.Add(time.Second) }, "manager", ""},
		{"no status", func(f *retireFixture) { f.Plan.Status = v1alpha1.KMSRotationPlanStatus{} }, "manager", ""},
		{"no next step", func(f *retireFixture) { f.Plan.Status.Phase, f.Plan.Status.Next = v1alpha1.Rewriting, nil }, "manager", ""},
		{"not converged", func(f *retireFixture) {
			meta.RemoveStatusCondition(&f.Plan.Status.Conditions, v1alpha1.ConditionConverged)
		}, "kubectl baokms status plan", ""},
		{"active version would be retired", func(f *retireFixture) { f.planner.Before = 4 }, "", "version 3"},
		{"no minimum", func(f *retireFixture) { f.Plan.Status.EncryptionMinimum = nil }, "min_encryption_version=3", ""},
		{"lower minimum", func(f *retireFixture) { f.Plan.Status.EncryptionMinimum.Version = 2 }, "min_encryption_version=3", ""},
		{"settling minimum", func(f *retireFixture) { f.Plan.Status.EncryptionMinimum.Settled = false }, "settle", ""},
		{"minimum without a revision", func(f *retireFixture) { f.Plan.Status.EncryptionMinimum.Revision = 0 }, "settle", ""},
		{"running migration", func(f *retireFixture) {
			f.Plan.Status.Phase, f.Plan.Status.Next.WaitingFor = v1alpha1.Rewriting, v1alpha1.WaitingForTime
		}, "rewrite", ""},
		{"manual rewrite", func(f *retireFixture) {
			f.Plan.Status.Phase, f.Plan.Status.Next.WaitingFor = v1alpha1.Rewriting, v1alpha1.WaitingForOperator
		}, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newRetireFixture(t)
			c.change(f)
			reason, err := f.planner.findReasonToWait(f.Plan, f.Now)
			assertWait(t, reason, c.wait)
			assertRefusal(t, err, c.refusal)
		})
	}
}

func TestPlannerDatesScans(t *testing.T) {
	for _, c := range []struct {
		name           string
		stored         []string
		afterRevisions []int64
		isServer       bool
		want           retirement.Scan
	}{
		{"server with the plan", []string{"other", "plan"}, nil, true, retirement.Scan{Plans: []string{"plan"}}},
		{"server with another plan", []string{"other"}, nil, true, retirement.Scan{AfterRevision: 20}},
		{"file without the plan", nil, nil, false, retirement.Scan{}},
		{"file with a revision", nil, []int64{5, 15}, false, retirement.Scan{AfterRevision: 15}},
		{"server with a revision", nil, []int64{5, 15}, true, retirement.Scan{AfterRevision: 15}},
	} {
		p := retirementPlanner{RetireOptions{PlanName: "plan", AfterRevisions: c.afterRevisions}}
		got := p.dateScan(retirement.Scan{Revision: 20, Plans: c.stored}, 1, c.isServer)
		if !slices.Equal(got.Plans, c.want.Plans) || got.AfterRevision != c.want.AfterRevision {
			t.Errorf("%s: plans %q after revision %d, want %q after %d", c.name, got.Plans, got.AfterRevision, c.want.Plans, c.want.AfterRevision)
		}
	}
}

func TestPlannerProposesOnlyAcceptableRetirements(t *testing.T) {
	useOldVersion := func(live, retained int64, canRepeat bool) func(*retireFixture) {
		return func(f *retireFixture) {
			f.round.scans[0], f.round.canRepeat = addOldVersion(f.round.scans[0], live, retained), canRepeat
		}
	}
	scanTooEarly := func(canRepeat bool) func(*retireFixture) {
		return func(f *retireFixture) {
			f.round.scans[0].Revision, f.round.canRepeat = f.Plan.Status.EncryptionMinimum.Revision, canRepeat
		}
	}
	for _, c := range []struct {
		name          string
		change        func(*retireFixture)
		wait, refusal string
	}{
		{"healthy", func(*retireFixture) {}, "", ""},
		{"live objects", useOldVersion(1, 0, true), "", assess.ReasonOldVersionsInUse},
		{"old revisions in a server", useOldVersion(0, 1, true), "compaction", ""},
		{"old revisions in a snapshot", useOldVersion(0, 1, false), "", assess.ReasonOldVersionsRetained},
		{"early scan of a server", scanTooEarly(true), "recent", ""},
		{"early snapshot", scanTooEarly(false), "", assess.ReasonScanTooOld},
		{"undated scan", func(f *retireFixture) {
			undated := f.round.scans[0]
			undated.Plans = nil
			f.round.scans = append(f.round.scans, undated)
		}, "", "--after-revision"},
		{"missing report", func(f *retireFixture) { f.Reports = f.Reports[:2] }, "", "cp-3 has no KMSNodeReport"},
		{"report of another provider", func(f *retireFixture) { f.Reports[1].Spec.ProviderName = "other" }, "", "cp-2 has no KMSNodeReport"},
		{"expired report", func(f *retireFixture) {
			f.Reports[1].Status.ObservedAt.Time = f.Now.Add(-time.Hour)
		}, "", assess.ReasonNodesNotReporting},
		{"provider refuses with a control character", func(f *retireFixture) {
			f.Reports[1].Status.RetirementPlans[0] = v1alpha1.NodeRetirement{BeforeVersion: 3, Problem: &report.Problem{Message: "no\x1b"}}
		}, "", `cp-2 refused: no\x1b`},
		{"node has plans only for other versions", func(f *retireFixture) { f.planner.Before = 2 }, "", "cp-1 reports plans only for"},
		{"node has no plans", func(f *retireFixture) { f.Reports[1].Status.RetirementPlans = nil }, "", "cp-2 reports no valid"},
		{"node's plan is for an earlier registry", func(f *retireFixture) {
			f.Reports[1].Status.Report.Registry.StateHash = f.Reports[0].Status.Report.Registry.StateHash
		}, "", "cp-2 reports no valid"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newRetireFixture(t)
			c.change(f)
			got, reason, err := f.planner.proposeRetirement(f.Input, f.round)
			assertWait(t, reason, c.wait)
			assertRefusal(t, err, c.refusal)
			want := f.approved
			if c.wait != "" || c.refusal != "" {
				want = nil
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("retirement = %+v, want %+v", got, want)
			}
		})
	}
}
