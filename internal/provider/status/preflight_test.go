package status_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/kms/kmstest"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
)

// variants lists alternative settings for one part of Facts.
type variants []func(*status.Facts)

// reasonVariants returns one variant for each reason code and one for success.
func reasonVariants(set func(*status.Facts, status.Reason)) (all variants) {
	all = append(all, func(f *status.Facts) { set(f, "") })
	for _, reason := range status.Reasons() {
		all = append(all, func(f *status.Facts) { set(f, reason) })
	}
	return all
}

// The test combines probe results, ages and registries. Every resulting report must be valid, and a
// check must pass only if the observed state supports it.
func TestPreflightMatchesObservedState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hourAgo := time.Now()
		time.Sleep(time.Hour) // synthetic time
		now := time.Now()
		fresh, old := now.Add(-time.Second), now.Add(-kmstest.MaxStaleness-time.Second)
		r := rotatedRegistry(t)
		pending := kmstest.Observed(t, r)

		registries := variants{
			func(f *status.Facts) { f.Registry = nil },
			func(f *status.Facts) { f.Registry = r },
			func(f *status.Facts) { f.Registry, f.Starting = r, true },
			func(f *status.Facts) { f.Registry = pending },
			func(f *status.Facts) {
				f.Registry, f.Rules.StableObservations, f.PromotionAt = pending, 1, now.Add(time.Minute)
			},
		}
		metadataReasons := reasonVariants(func(f *status.Facts, reason status.Reason) { f.Metadata.Reason = reason })
		metadataTimes := variants{
			func(f *status.Facts) {
				f.Metadata.ProbedAt, f.Metadata.ValidatedAt, f.Metadata.SeenAt = fresh, fresh, fresh
			},
			func(f *status.Facts) {
				f.Metadata.ProbedAt, f.Metadata.ValidatedAt, f.Metadata.SeenAt = fresh, old, old
			},
			func(f *status.Facts) { f.Metadata.ProbedAt, f.Metadata.ValidatedAt, f.Metadata.SeenAt = old, old, old },
			func(f *status.Facts) { f.Metadata.ProbedAt = fresh },
			func(f *status.Facts) { f.Metadata.ProbedAt, f.Metadata.SeenAt = fresh, fresh },
			func(f *status.Facts) {},
		}
		deepProbes := variants{
			func(f *status.Facts) {},
			func(f *status.Facts) { f.Deep = status.DeepProbe{KeyID: r.Active().KeyID, ProbedAt: fresh} },
			func(f *status.Facts) {
				f.Deep = status.DeepProbe{KeyID: r.Active().KeyID, ProbedAt: fresh,
					Reason: status.DeepProbeInvalid, Class: fault.ClassProtocolLimit}
			},
			func(f *status.Facts) {
				f.Deep = status.DeepProbe{KeyID: r.Active().KeyID, ProbedAt: old, Reason: status.AuthFailed, Class: fault.ClassAuthFailed}
			},
			func(f *status.Facts) { f.Deep = status.DeepProbe{KeyID: r.Active().KeyID, ProbedAt: hourAgo} },
			func(f *status.Facts) { f.Deep = status.DeepProbe{KeyID: r.Entries()[0].KeyID, ProbedAt: fresh} },
		}
		persistence := variants{
			func(f *status.Facts) { f.Persistence.ConfirmedAt = fresh },
			func(f *status.Facts) { f.Persistence.ConfirmedAt = old },
			func(f *status.Facts) { f.Persistence = status.Persistence{ConfirmedAt: fresh, Degraded: true} },
			func(f *status.Facts) {
				f.Persistence = status.Persistence{Reason: status.StateSaveFailed, Degraded: true}
			},
			func(f *status.Facts) {
				f.Persistence = status.Persistence{Reason: status.StateConflict, ConfirmedAt: fresh}
			},
			func(f *status.Facts) { f.Persistence = status.Persistence{Reason: status.StateUnavailable} },
		}
		results := map[report.Result]int{}
		checkCombination := func(set ...func(*status.Facts)) {
			t.Helper()
			f := status.Facts{Rules: registry.Rules{StableObservations: 3, RejectRollback: true},
				MaxStaleness: kmstest.MaxStaleness, DeepInterval: testDeepInterval}
			f.Metadata.Seen = newMetadata(3)
			for _, s := range set {
				s(&f)
			}
			// Skip impossible states: a successful probe always updates ValidatedAt.
			if f.Metadata.Reason != "" || f.Metadata.ValidatedAt == f.Metadata.ProbedAt {
				results[checkPreflight(t, f, now)]++
			}
		}
		noFailure := func(f *status.Facts) {}
		for _, reg := range registries {
			for _, times := range metadataTimes {
				for _, reason := range metadataReasons {
					checkCombination(reg, times, reason, deepProbes[1], persistence[0])
				}
				for _, deep := range deepProbes {
					for _, persisted := range persistence {
						checkCombination(reg, times, noFailure, deep, persisted)
					}
				}
			}
		}
		t.Logf("%v", results)
		for _, result := range []report.Result{report.Pass, report.Warn, report.Unknown, report.Fail} {
			if results[result] == 0 {
				t.Errorf("no combination produced result %s", result)
			}
		}
	})
}

// checkPreflight verifies the report built from f and returns its overall result.
func checkPreflight(t *testing.T, f status.Facts, now time.Time) report.Result {
	t.Helper()
	v := status.New(f)
	d := v.Report(now, testProvider)
	body, err := report.Encode(d)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := report.Decode[report.NodeReport](body); err != nil {
		t.Fatalf("invalid report: %v\nfacts: %+v\n%s", err, f, body)
	}
	health := v.Evaluate(now)
	if d.Readiness.Ready != health.Healthy || fmt.Sprint(d.Readiness.Reasons) != fmt.Sprint(health.Reasons) {
		t.Fatalf("readiness %+v, want %v %q", d.Readiness, health.Healthy, health.Reasons)
	}
	isFresh := func(at time.Time) bool { return !at.IsZero() && now.Sub(at) <= f.MaxStaleness }
	deepIsFresh := !f.Deep.ProbedAt.IsZero() && now.Sub(f.Deep.ProbedAt) <= f.MaxStaleness+f.DeepInterval
	metadata, deep := f.Metadata, f.Deep
	wantPass := map[string]bool{ // pass or warn
		report.CheckTransitKey: isFresh(metadata.ProbedAt) &&
			(metadata.Reason == status.UpsertCheckFailed || metadata.Reason == status.UpsertAllowed ||
				metadata.Reason == status.ProfileInvalid || status.HasUsableMetadata(metadata.Reason)),
		report.CheckTransitUpsert: isFresh(metadata.ProbedAt) &&
			(metadata.Reason == status.ProfileInvalid || status.HasUsableMetadata(metadata.Reason)),
		report.CheckTransitProfile:     isFresh(metadata.ProbedAt) && status.HasUsableMetadata(metadata.Reason),
		report.CheckRegistryMetadata:   isFresh(metadata.ValidatedAt) && metadata.Reason == "",
		report.CheckTransitRoundTrip:   f.Registry != nil && deep.KeyID == f.Registry.Active().KeyID && deep.Reason == "" && deepIsFresh,
		report.CheckRegistryState:      f.Registry != nil && f.Persistence.Reason == "" && isFresh(f.Persistence.ConfirmedAt),
		report.CheckRegistryCheckpoint: f.Registry != nil && f.Persistence.Reason == "" && isFresh(f.Persistence.ConfirmedAt),
		report.CheckKeyIDDeterministic: f.Registry != nil,
		report.CheckStatusConsistency:  health.Healthy,
		report.CheckAuthExpiry:         true,
	}
	for _, c := range d.Preflight.Checks {
		if passed := c.Result == report.Pass || c.Result == report.Warn; passed != wantPass[c.ID] {
			t.Fatalf("check %s is %s (%s), want pass or warn: %v\n%+v", c.ID, c.Result, c.Reason, wantPass[c.ID], f)
		}
	}
	if d.Preflight.Result == report.Pass && (!health.Healthy || f.Persistence.Degraded) {
		t.Fatalf("preflight passed on an unhealthy or degraded node (reasons %q)", health.Reasons)
	}
	return d.Preflight.Result
}
