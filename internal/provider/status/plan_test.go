package status_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/kms/kmstest"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// The plan must match the result of Registry.Retire and must not depend on the time.
func TestRetirementPlan(t *testing.T) {
	setMinDecryption := func(f *status.Facts, lowest int) {
		f.Metadata.Seen.MinDecryption = lowest
		for v := 1; v < lowest; v++ {
			delete(f.Metadata.Seen.CreatedAtUnix, v)
		}
	}
	cases := []struct {
		name    string
		facts   func(t *testing.T) status.Facts
		before  int
		removed []int
	}{
		{"plan-all-below-active", func(t *testing.T) status.Facts { return healthyFacts(rotatedRegistry(t)) }, 3, []int{1, 2}},
		{"plan-one", func(t *testing.T) status.Facts { return healthyFacts(rotatedRegistry(t)) }, 2, []int{1}},
		{"plan-nothing-to-do", func(t *testing.T) status.Facts { return healthyFacts(retireBefore(t, rotatedRegistry(t), 3)) }, 3, []int{}},
		{"plan-while-starting", func(t *testing.T) status.Facts {
			f := healthyFacts(rotatedRegistry(t))
			f.Starting = true
			return f
		}, 2, []int{1}},
		{"plan-recovery", func(t *testing.T) status.Facts {
			f := withProbeFailure(healthyFacts(kmstest.Observed(t, rotatedRegistry(t))), status.VersionsBlocked, "")
			setMinDecryption(&f, 3)
			return f
		}, 3, []int{1, 2}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := c.facts(t)
				v := status.New(f)
				got, problemErr := v.RetirementPlan(time.Now(), c.before)
				if problemErr != nil {
					t.Fatalf("RetirementPlan failed: %+v", problemErr)
				}
				next, _, err := f.Registry.Retire(f.Metadata.Seen, f.Rules, c.before)
				if err != nil {
					t.Fatal(err)
				}
				if !slices.Equal(got.RemovedVersions, c.removed) || got.BeforeVersion != c.before || got.StateHash != f.Registry.Hash() ||
					got.ActiveKeyIDHash != f.Registry.Active().Binding.KeyIDHash() ||
					got.NextGeneration != next.Generation() || got.NextStateHash != next.Hash() {
					t.Errorf("got plan %+v, want generation %d and hash %s", got, next.Generation(), next.Hash())
				}
				body := encodeAndCheck(t, got, f.Registry)
				wantGolden(t, c.name, body)
				time.Sleep(kmstest.MaxStaleness) // synthetic time
				if again, _ := v.RetirementPlan(time.Now(), c.before); encodeAndCheck(t, again, f.Registry) != body {
					t.Errorf("the plan changed over time: %+v", again)
				}
			})
		})
	}
}

func TestRetirementPlanErrors(t *testing.T) {
	cases := []struct {
		name   string
		facts  func(t *testing.T) status.Facts
		before int
		age    time.Duration
		reason string
	}{
		{"no registry", func(t *testing.T) status.Facts {
			return withProbeFailure(status.Facts{}, status.MetadataReadFailed, fault.ClassOpenBaoSealed)
		}, 2, 0, "metadata_read_failed"},
		{"cutoff above the active version", func(t *testing.T) status.Facts { return healthyFacts(rotatedRegistry(t)) },
			4, 0, "before_version_invalid"},
		{"pending", func(t *testing.T) status.Facts { return healthyFacts(kmstest.Observed(t, rotatedRegistry(t))) },
			2, 0, "rotation_pending"},
		{"not latest", func(t *testing.T) status.Facts {
			f := healthyFacts(rotatedRegistry(t))
			f.Metadata.Seen = newMetadata(5)
			return f
		}, 2, 0, "active_not_latest"},
		{"drift", func(t *testing.T) status.Facts {
			f := withProbeFailure(healthyFacts(rotatedRegistry(t)), status.IdentityDrift, "")
			f.Metadata.Seen.CreatedAtUnix[3]++
			return f
		}, 2, 0, "identity_drift"},
		{"recovery leaves a blocked version", func(t *testing.T) status.Facts {
			f := withProbeFailure(healthyFacts(rotatedRegistry(t)), status.VersionsBlocked, "")
			f.Metadata.Seen.MinDecryption = 3
			return f
		}, 2, 0, "versions_blocked"},
		{"probe failed", func(t *testing.T) status.Facts {
			return withProbeFailure(healthyFacts(rotatedRegistry(t)), status.MetadataReadFailed, fault.ClassPolicyDenied)
		}, 2, 0, "metadata_read_failed"},
		{"login failed", func(t *testing.T) status.Facts {
			return withProbeFailure(healthyFacts(rotatedRegistry(t)), status.AuthFailed, fault.ClassAuthFailed)
		}, 2, 0, "auth_failed"},
		{"profile", func(t *testing.T) status.Facts {
			return withProbeFailure(healthyFacts(rotatedRegistry(t)), status.ProfileInvalid, "")
		}, 2, 0, "profile_invalid"},
		{"panic", func(t *testing.T) status.Facts {
			return withProbeFailure(healthyFacts(rotatedRegistry(t)), status.ProbeFailed, fault.ClassPanic)
		}, 2, 0, "probe_failed"},
		{"never probed", func(t *testing.T) status.Facts {
			f := healthyFacts(rotatedRegistry(t))
			f.Metadata = status.Metadata{}
			return f
		}, 2, 0, "metadata_unverified"},
		{"stale", func(t *testing.T) status.Facts { return healthyFacts(rotatedRegistry(t)) }, 2, kmstest.MaxStaleness + 1, "status_stale"},
		{"save outstanding", func(t *testing.T) status.Facts {
			f := healthyFacts(rotatedRegistry(t))
			f.Persistence.Degraded = true
			return f
		}, 2, 0, "state_save_failed"},
		{"conflict", func(t *testing.T) status.Facts {
			f := healthyFacts(rotatedRegistry(t))
			f.Persistence.Reason = status.StateConflict
			return f
		}, 2, 0, "state_conflict"},
	}
	var messages strings.Builder
	for _, c := range cases {
		synctest.Test(t, func(t *testing.T) {
			v := status.New(c.facts(t))
			time.Sleep(c.age)
			plan, got := v.RetirementPlan(time.Now(), c.before)
			if plan != nil || got.Reason != c.reason {
				t.Fatalf("%s: got problem %+v, want reason %s", c.name, got, c.reason)
			}
			fmt.Fprintf(&messages, "%s: %s; %s\n", c.name, got.Message, got.NextStep)
			encodeAndCheck(t, got, v.Registry())
		})
	}
	goldentest.Check(t, "testdata/plan-errors.txt", messages.String())
}
