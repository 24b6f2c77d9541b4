package status

import (
	"slices"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/registry"
)

func testRegistry(t testing.TB) *registry.Registry {
	t.Helper()
	s := identity.Scope{ProviderName: "p", ClusterID: "c", OpenBaoInstanceID: "i", TransitMountID: "m", KeyLineageID: "k"}
	r, err := registry.Bootstrap(s, s.Fingerprint("mount", "key"),
		registry.Metadata{Latest: 1, CreatedAtUnix: map[int]int64{1: 1715803200}}, registry.Rules{}, 1715803300)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestEvaluate(t *testing.T) {
	r := testRegistry(t)
	now := time.Now()
	const limit = 2 * time.Minute
	healthy := Facts{
		Registry:     r,
		Metadata:     Metadata{ValidatedAt: now.Add(-time.Second)},
		Deep:         DeepProbe{KeyID: r.Active().KeyID},
		MaxStaleness: limit,
	}
	edit := func(change func(*Facts)) Facts {
		f := healthy
		change(&f)
		return f
	}
	cases := []struct {
		name    string
		facts   Facts
		reasons []Reason
	}{
		{"healthy", healthy, nil},
		{"initial state", Facts{}, []Reason{Starting}},
		{"starting after successful probes", edit(func(f *Facts) { f.Starting = true }), []Reason{Starting}},
		{"starting while OpenBao is unavailable", Facts{Metadata: Metadata{Reason: MetadataReadFailed}},
			[]Reason{MetadataReadFailed, Starting}},
		{"starting with a failed deep probe", edit(func(f *Facts) { f.Starting, f.Deep.Reason = true, DeepProbeFailed }),
			[]Reason{DeepProbeFailed, Starting}},
		{"starting before the first probes", edit(func(f *Facts) { f.Starting, f.Metadata, f.Deep = true, Metadata{}, DeepProbe{} }),
			[]Reason{Starting, MetadataUnverified, DeepProbePending}},
		{"never validated", edit(func(f *Facts) { f.Metadata.ValidatedAt = time.Time{} }), []Reason{MetadataUnverified}},
		{"at the staleness limit", edit(func(f *Facts) { f.Metadata.ValidatedAt = now.Add(-limit) }), nil},
		{"a nanosecond too old", edit(func(f *Facts) { f.Metadata.ValidatedAt = now.Add(-limit - 1) }), []Reason{StatusStale}},
		{"metadata probe failed", edit(func(f *Facts) { f.Metadata.Reason = IdentityDrift }), []Reason{IdentityDrift}},
		{"no deep probe yet", edit(func(f *Facts) { f.Deep = DeepProbe{} }), []Reason{DeepProbePending}},
		{"deep probe of another key", edit(func(f *Facts) { f.Deep.KeyID = "obk2.other" }), []Reason{DeepProbePending}},
		{"deep probe failed", edit(func(f *Facts) { f.Deep.Reason = DeepProbeFailed }), []Reason{DeepProbeFailed}},
		{"duplicate reason from both probes", edit(func(f *Facts) { f.Metadata.Reason, f.Deep.Reason = AuthFailed, AuthFailed }),
			[]Reason{AuthFailed}},
		{"save failed", edit(func(f *Facts) { f.Persistence = Persistence{Reason: StateSaveFailed, Degraded: true} }),
			[]Reason{StateSaveFailed}},
		{"save failed under the observation-only exception", edit(func(f *Facts) { f.Persistence.Degraded = true }), nil},
		{"duplicate stale reason", edit(func(f *Facts) {
			f.Metadata = Metadata{ValidatedAt: now.Add(-time.Hour),
				Reason: StatusStale}
		}), []Reason{StatusStale}},
		{"multiple failures", edit(func(f *Facts) {
			f.Persistence.Reason = StateConflict
			f.Metadata = Metadata{ValidatedAt: now.Add(-time.Hour), Reason: ProfileInvalid}
			f.Deep.Reason = DeepProbeInvalid
		}), []Reason{StateConflict, ProfileInvalid, DeepProbeInvalid, StatusStale}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			got := New(c.facts).Evaluate(now)
			if !slices.Equal(got.Reasons, c.reasons) {
				t.Errorf("reasons %q, want %q", got.Reasons, c.reasons)
			}
			if healthy := len(c.reasons) == 0; got.Healthy != healthy || (got.Active != nil) != healthy {
				t.Errorf("healthy %v, active %v, want %v", got.Healthy, got.Active, healthy)
			}
		})
	}
}

// See the Status rules in docs/design/kms-service.md.
func TestProbeSuccessDoesNotClearOtherProbeFailure(t *testing.T) {
	r := testRegistry(t)
	now := time.Now()
	f := Facts{Registry: r, MaxStaleness: time.Minute, Metadata: Metadata{ValidatedAt: now},
		Deep: DeepProbe{KeyID: r.Active().KeyID, Reason: DeepProbeFailed}}
	f.Metadata = Metadata{ValidatedAt: now.Add(time.Second)}
	if New(f).Evaluate(now).Healthy {
		t.Error("a metadata success cleared a deep failure")
	}
	f.Deep.Reason = ""
	f.Metadata.Reason = MetadataReadFailed
	if New(f).Evaluate(now).Healthy {
		t.Error("a deep success cleared a metadata failure")
	}
}

func TestCurrent(t *testing.T) {
	var current Current
	if got := current.Load().Evaluate(time.Now()).Reasons; !slices.Equal(got, []Reason{Starting}) {
		t.Errorf("zero Current has reasons %q, want starting", got)
	}
	if got := current.Load().RotationState(); got != "unknown" {
		t.Errorf("rotation state %q, want unknown", got)
	}
	v := New(Facts{Registry: testRegistry(t)})
	current.Store(v)
	if current.Load() != v {
		t.Error("Load did not return the stored view")
	}
	if got := v.RotationState(); got != "active" {
		t.Errorf("rotation state %q, want active", got)
	}
}

func TestEvaluateDoesNotAllocate(t *testing.T) {
	r := testRegistry(t)
	now := time.Now()
	for name, v := range map[string]*View{
		"healthy": New(Facts{Registry: r, MaxStaleness: time.Hour,
			Metadata: Metadata{ValidatedAt: now}, Deep: DeepProbe{KeyID: r.Active().KeyID}}),
		"stale": New(Facts{Registry: r, Metadata: Metadata{ValidatedAt: now.Add(-time.Hour)}}),
	} {
		if n := testing.AllocsPerRun(100, func() { v.Evaluate(now) }); n != 0 {
			t.Errorf("%s: got %v allocations, want 0", name, n)
		}
	}
}
