package retire

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/testutil/must"
)

// For any registry, applying a plan produces exactly the planned state hash, and applying it again
// changes nothing.
func TestPlanThenApply(t *testing.T) {
	applied, rejected, noOps := 0, 0, 0
	rapid.Check(t, func(rt *rapid.T) {
		f := newFixture(t)
		latest := rapid.IntRange(2, 5).Draw(rt, "latest")
		r := f.rotateTo(latest)
		// Optionally start from an earlier retirement that was partly restored.
		if bound := rapid.IntRange(1, latest).Draw(rt, "earlier bound"); bound > 1 {
			r = f.mustTransition(r.Retire(f.md, rules, bound))
			if restored := rapid.IntRange(0, bound-1).Draw(rt, "restored version"); restored > 0 {
				r = f.mustTransition(r.Restore(f.md, rules, []int{restored}))
			}
		}
		f.writeState(r)
		if rapid.IntRange(0, 2).Draw(rt, "raised") == 0 {
			f.md = newMetadata(latest, rapid.IntRange(1, latest).Draw(rt, "minimum"))
		}
		var removed []int
		for _, e := range r.Entries() {
			if e.State == registry.Removed {
				removed = append(removed, e.TransitVersion)
			}
		}
		before := rapid.IntRange(1, latest+1).Draw(rt, "before")
		reviewed := reviewState(r)
		newJob := func() job { return f.newRetireJob(before, reviewed) }
		if len(removed) > 0 && rapid.Bool().Draw(rt, "restoration") {
			versions := rapid.SliceOfN(rapid.SampledFrom(removed), 1, 3).Draw(rt, "versions")
			if rapid.IntRange(0, 4).Draw(rt, "include the active version") == 0 {
				versions = append(versions, latest)
			}
			newJob = func() job { return f.newRestoreJob(versions, reviewed) }
		}
		plan := newJob().buildPlan(f.inspectNode(t.Context(), f.opts))
		withNextHash := plan.next != nil && rapid.Bool().Draw(rt, "with next hash")
		if withNextHash {
			reviewed.NextStateHash = plan.report.NextStateHash
		}
		outcome, err := f.run(newJob())
		if err != nil {
			rt.Fatal(err)
		}
		got := f.savedRegistry()
		if plan.next == nil {
			if outcome.Result != report.Fail || outcome.Change != nil || got.Hash() != r.Hash() {
				rt.Fatalf("rejected plan: got result %s, change %+v and state %s; want a failure and no change",
					outcome.Result, outcome.Change, got.Hash())
			}
			rejected++
			return
		}
		c := outcome.Change
		changed := got.Hash() != r.Hash()
		if outcome.Result != report.Pass || got.Hash() != plan.report.NextStateHash ||
			c.NextStateHash != got.Hash() || c.NextGeneration != got.Generation() ||
			c.Applied != changed || !slices.Equal(c.RemovedVersions, plan.report.RemovedVersions) ||
			!slices.Equal(c.RestoredVersions, plan.report.RestoredVersions) {
			rt.Fatalf("Apply produced change %+v and state %s, but the plan was %+v", c, got.Hash(), plan.report.Change)
		}
		second, err := f.run(newJob())
		if err != nil {
			rt.Fatal(err)
		}
		if f.savedRegistry().Hash() != got.Hash() {
			rt.Fatal("a second apply changed the state")
		}
		last := second.Checks[len(second.Checks)-1]
		if second.Result != report.Pass || second.Change.Applied != changed {
			rt.Fatalf("second apply: got last check %+v and change %+v, want the result of the first apply", last, second.Change)
		}
		if changed {
			applied++
		} else {
			noOps++
		}
	})
	// No-ops occur in only about 5% of the runs, so they have no minimum. With -short, there are
	// too few runs for any minimum.
	if !testing.Short() && (applied < 10 || rejected < 10) {
		t.Errorf("generated %d applied, %d rejected and %d no-op plans; want at least 10 applied and 10 rejected", applied, rejected, noOps)
	}
}

// mustTransition returns the result of a registry transition that must succeed.
func (f *fixture) mustTransition(next *registry.Registry, _ []int, err error) *registry.Registry {
	f.t.Helper()
	must.Succeed(f.t, err)
	return next
}
