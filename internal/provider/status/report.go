package status

import (
	"strings"
	"time"
	"unicode/utf8"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/expiry"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/registry"
)

// Report builds the node report for the given provider and its credentials. now must be read after
// the view was loaded and must have a monotonic clock reading.
func (v *View) Report(now time.Time, provider report.Provider, credentials ...expiry.Credential) *report.NodeReport {
	facts, health := v.facts, v.Evaluate(now)
	r := &report.NodeReport{
		APIVersion:  report.APIVersion,
		Kind:        report.KindNodeReport,
		GeneratedAt: report.NewTime(now),
		Provider:    provider,
		Readiness: report.Readiness{
			Ready:               health.Healthy,
			Reasons:             make([]string, len(health.Reasons)),
			Stale:               health.Stale,
			PersistenceDegraded: facts.Persistence.Degraded,
			MetadataErrorClass:  string(facts.Metadata.Class),
			DeepErrorClass:      string(facts.Deep.Class),
		},
		Rotation:     v.buildRotation(now),
		Snapshots:    Snapshots(facts.Registry),
		Preflight:    preflight{facts, health, now}.evaluate(credentials),
		Observations: buildObservations(facts, now),
	}
	if id := facts.OpenBaoClusterID; id != "" {
		r.OpenBaoClusterIDHash = identity.Hash(id)
	}
	for i, reason := range health.Reasons {
		r.Readiness.Reasons[i] = string(reason)
	}
	if reg := facts.Registry; reg != nil {
		active := keyOf(reg.Active())
		r.ActiveKey = &active
		r.Registry = &report.Registry{Generation: reg.Generation(), StateHash: reg.Hash(), Checkpoint: checkpointState(facts)}
		if adopted := reg.AdoptedVersions(); len(adopted) > 0 {
			r.Registry.Origin, r.Registry.AdoptedVersions = report.OriginAdopted, adopted
		}
	}
	return r
}

func keyOf(e *registry.Entry) report.Key {
	return report.Key{KeyIDHash: e.Binding.KeyIDHash(), TransitVersion: e.TransitVersion}
}

// Snapshots converts the registry's snapshots to the report format, in ascending version order. It
// returns an empty slice if r is nil.
func Snapshots(r *registry.Registry) []report.Snapshot {
	if r == nil {
		return []report.Snapshot{}
	}
	all := make([]report.Snapshot, 0, len(r.Entries()))
	for _, e := range r.Entries() {
		all = append(all, report.Snapshot{Key: keyOf(e), State: report.SnapshotState(e.State)})
	}
	return all
}

// buildRotation returns the rotation section of the report.
func (v *View) buildRotation(now time.Time) report.Rotation {
	f := v.facts
	r := report.Rotation{State: report.RotationState(v.RotationState()), Pending: Pending(f.Registry, f.Rules)}
	if r.Pending != nil && r.Pending.Stable {
		r.Pending.EstimatedPromotion = report.NewTime(ceilToSecond(toWallClock(f.PromotionAt, now)))
	}
	return r
}

// Pending describes the pending version, without an estimated promotion time. It returns nil if r
// is nil or no version is pending.
func Pending(r *registry.Registry, rules registry.Rules) *report.Pending {
	if r == nil || r.Pending() == nil {
		return nil
	}
	p := r.Pending()
	return &report.Pending{
		Key:          keyOf(p),
		Observations: p.StableObservations,
		Required:     rules.StableObservations,
		Stable:       r.IsStable(rules),
	}
}

// toWallClock expresses the monotonic time at relative to the wall clock of now, so that the
// interval between them stays correct after a clock adjustment. It preserves the zero time.
func toWallClock(at, now time.Time) time.Time {
	if at.IsZero() {
		return at
	}
	return now.Add(at.Sub(now))
}

// ceilToSecond rounds up to a whole second, so that an estimate is never too early.
func ceilToSecond(at time.Time) time.Time {
	if at.IsZero() || at.Nanosecond() == 0 {
		return at
	}
	return at.Truncate(time.Second).Add(time.Second)
}

func buildObservations(f Facts, now time.Time) report.Observations {
	at := func(timestamp time.Time) report.Time { return report.NewTime(toWallClock(timestamp, now)) }
	o := report.Observations{
		Metadata: report.MetadataObservation{ProbedAt: at(f.Metadata.ProbedAt), ValidatedAt: at(f.Metadata.ValidatedAt)},
	}
	if !f.Rules.InMemory {
		o.State.ConfirmedAt = at(f.Persistence.ConfirmedAt)
	}
	if md := f.Metadata.Seen; !f.Metadata.SeenAt.IsZero() {
		o.Metadata.Seen = &report.KeyMetadata{
			At:                   at(f.Metadata.SeenAt),
			LatestVersion:        md.Latest,
			MinDecryptionVersion: md.MinDecryption,
			MinEncryptionVersion: md.MinEncryption,
			MinAvailableVersion:  md.MinAvailable,
		}
	}
	if f.Registry != nil && !f.Deep.ProbedAt.IsZero() {
		for _, e := range f.Registry.Entries() {
			if e.KeyID == f.Deep.KeyID {
				o.DeepProbe = report.DeepObservation{ProbedAt: at(f.Deep.ProbedAt), KeyIDHash: e.Binding.KeyIDHash()}
			}
		}
	}
	return o
}

func checkpointState(f Facts) report.CheckpointState {
	switch p := f.Persistence; {
	case f.Rules.InMemory:
		return report.CheckpointNone
	case p.Reason == StateConflict:
		return report.CheckpointConflict
	case p.Degraded || p.Reason == StateSaveFailed:
		return report.CheckpointOutstanding
	case p.Reason != "":
		return report.CheckpointUnreadable
	}
	return report.CheckpointConfirmed
}

// classOf returns the error class of the probe that failed with reason.
func (p preflight) classOf(reason Reason) fault.Class {
	switch reason {
	case p.facts.Metadata.Reason:
		return p.facts.Metadata.Class
	case p.facts.Deep.Reason:
		return p.facts.Deep.Class
	}
	return fault.ClassNone
}

// maxReportText is the maximum length of a report message in bytes. Messages can contain long
// version lists.
const maxReportText = 1024

// truncateMessage limits s to maxReportText bytes of valid UTF-8, including a truncation marker.
func truncateMessage(s string) string {
	const mark = " … (truncated)"
	if len(s) <= maxReportText {
		return s
	}
	s = s[:maxReportText-len(mark)]
	for !utf8.ValidString(s) {
		s = s[:len(s)-1]
	}
	return strings.TrimRight(s, " ,") + mark
}
