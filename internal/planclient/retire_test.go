package planclient

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/evidence"
)

const etcdURL = "https://etcd.example:2379"

// runRetireTest runs test with a fake clock that starts at the fixture's time.
func runRetireTest(t *testing.T, test func(*testing.T, *retireFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := newRetireFixture(t)
		time.Sleep(time.Until(f.Now))
		f.planner.Sources = []string{etcdURL}
		f.planner.OnWait = func(string) {}
		f.planner.Scan = func(context.Context, string) (retirement.Scan, error) { return f.round.scans[0], nil }
		test(t, f)
	})
}

func TestPlanRetirementMatchesApprovedDigest(t *testing.T) {
	runRetireTest(t, func(t *testing.T, f *retireFixture) {
		f.planner.OnWait = func(reason string) { t.Error(reason) }
		plan, err := New(newFakeAPI(t, plans{*f.Plan}, f.Reports)).PlanRetirement(t.Context(), f.planner.RetireOptions)
		if err != nil {
			t.Fatal(err)
		}
		if got := plan.Spec.Retirement; got.Digest != f.approved.Digest {
			t.Errorf("retirement = %+v, want %+v", got, f.approved)
		}
	})
}

func TestPlanRetirementWaitsForCompactionOnlyIfSourcesChange(t *testing.T) {
	for _, c := range []struct {
		name    string
		sources []string
		kind    string
		refusal string
	}{
		{"server", []string{etcdURL}, "", ""},
		{"SQLite file", []string{"state.db"}, evidence.SourceKineSQLite, ""},
		{"SQLite on standard input", []string{"-"}, evidence.SourceKineSQLite, "Uncompacted"},
		{"snapshot and server", []string{"snapshot.db", etcdURL}, "", "Uncompacted"},
	} {
		t.Run(c.name, func(t *testing.T) {
			runRetireTest(t, func(t *testing.T, f *retireFixture) {
				compacted := f.round.scans[0]
				compacted.Source = c.kind
				f.round.scans[0], f.planner.Sources = addOldVersion(compacted, 0, 1), c.sources
				f.planner.OnWait = func(string) { f.round.scans[0] = compacted }
				_, err := New(newFakeAPI(t, plans{*f.Plan}, f.Reports)).PlanRetirement(t.Context(), f.planner.RetireOptions)
				assertRefusal(t, err, c.refusal)
			})
		})
	}
}

func TestPlanRetirementScansAgainIfMinimumDidNotHold(t *testing.T) {
	for name, interrupt := range map[string]func(*v1alpha1.KMSRotationPlan){
		"lowered": func(p *v1alpha1.KMSRotationPlan) { p.Status.EncryptionMinimum = nil },
		"settled again": func(p *v1alpha1.KMSRotationPlan) {
			since := &p.Status.EncryptionMinimum.Since
			since.Time = since.Add(time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runRetireTest(t, func(t *testing.T, f *retireFixture) {
				api, scans := newFakeAPI(t, plans{*f.Plan}, f.Reports), 0
				f.planner.Scan = func(context.Context, string) (retirement.Scan, error) {
					if scans++; scans == 1 {
						updatePlan(t, api, f.Plan.Name, interrupt)
					}
					return f.round.scans[0], nil
				}
				f.planner.OnWait = func(string) {
					updatePlan(t, api, f.Plan.Name, func(p *v1alpha1.KMSRotationPlan) { p.Status = f.Plan.Status })
				}
				if _, err := New(api).PlanRetirement(t.Context(), f.planner.RetireOptions); err != nil || scans != 2 {
					t.Errorf("error %v after %d scans, want a retirement from the second scan", err, scans)
				}
			})
		})
	}
}

func TestPlanRetirementNeverScansBeforeMinimumSettles(t *testing.T) {
	runRetireTest(t, func(t *testing.T, f *retireFixture) {
		f.Plan.Status.EncryptionMinimum.Settled = false
		f.planner.Scan = func(context.Context, string) (retirement.Scan, error) {
			return retirement.Scan{}, errors.New("scanned")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := New(newFakeAPI(t, plans{*f.Plan}, f.Reports)).PlanRetirement(ctx, f.planner.RetireOptions)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error = %v, want a timeout", err)
		}
	})
}

func TestPlanRetirementReturnsScanFailure(t *testing.T) {
	runRetireTest(t, func(t *testing.T, f *retireFixture) {
		f.planner.Scan = func(context.Context, string) (retirement.Scan, error) { return retirement.Scan{}, errUnreachable }
		_, err := New(newFakeAPI(t, plans{*f.Plan}, f.Reports)).PlanRetirement(t.Context(), f.planner.RetireOptions)
		if !errors.Is(err, errUnreachable) || IsRefusal(err) {
			t.Errorf("error = %v, want the failure of the scan", err)
		}
	})
}

// The manager rejects a retirement that is dated before the minimum settled.
func TestPlanRetirementToleratesSlowLocalClock(t *testing.T) {
	runRetireTest(t, func(t *testing.T, f *retireFixture) {
		scanAfter := f.Now.Add(10 * time.Second)
		f.Plan.Status.EncryptionMinimum.ScanAfter.Time = scanAfter
		plan, err := New(newFakeAPI(t, plans{*f.Plan}, f.Reports)).PlanRetirement(t.Context(), f.planner.RetireOptions)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := plan.Spec.Retirement.PlannedAt, report.NewTime(scanAfter); got != want {
			t.Errorf("plannedAt = %s, want %s", got, want)
		}
	})
}
