package reporter

import (
	"slices"

	"github.com/baokms/baokms/api/report"
)

// plansPerEnd bounds the size of a report for a key with many versions.
const plansPerEnd = 8

// selectPlanVersions returns the beforeVersion values to fetch retirement plans for, in ascending
// order. Of the values that would remove a version, it selects the lowest and highest plansPerEnd,
// and min_encryption_version. A provider in memory mode needs no plans.
func selectPlanVersions(r *report.NodeReport) []int32 {
	oldest := slices.IndexFunc(r.Snapshots, func(s report.Snapshot) bool { return s.State == report.SnapshotRetired })
	if oldest < 0 || r.Registry.Checkpoint == report.CheckpointNone {
		return nil
	}
	lowest, highest := r.Snapshots[oldest].TransitVersion+1, r.ActiveKey.TransitVersion
	var candidates []int
	for i := range plansPerEnd {
		candidates = append(candidates, lowest+i, highest-i)
	}
	if metadata := r.Observations.Metadata.Seen; metadata != nil {
		candidates = append(candidates, metadata.MinEncryptionVersion)
	}
	slices.Sort(candidates)
	var versions []int32
	for _, version := range slices.Compact(candidates) {
		if lowest <= version && version <= highest {
			versions = append(versions, int32(version))
		}
	}
	return versions
}
