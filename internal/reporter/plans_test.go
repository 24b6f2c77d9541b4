package reporter

import (
	"slices"
	"testing"

	"github.com/baokms/baokms/api/report"
)

func TestSelectPlanVersions(t *testing.T) {
	for _, c := range []struct {
		name                          string
		oldest, active, minEncryption int
		checkpoint                    report.CheckpointState
		want                          []int32
	}{
		{"never rotated", 1, 1, 0, report.CheckpointConfirmed, nil},
		{"rotated twice", 1, 3, 3, report.CheckpointConfirmed, []int32{2, 3}},
		{"minimum above the active version", 2, 3, 4, report.CheckpointConfirmed, []int32{3}},
		{"memory mode", 1, 3, 3, report.CheckpointNone, nil},
		{"many versions", 1, 99, 50, report.CheckpointConfirmed, []int32{2, 3, 4, 5, 6, 7, 8, 9, 50, 92, 93, 94, 95, 96, 97, 98, 99}},
	} {
		r := healthyReport(t)
		r.Snapshots, r.ActiveKey.TransitVersion, r.Registry.Checkpoint = nil, c.active, c.checkpoint
		r.Observations.Metadata.Seen.MinEncryptionVersion = c.minEncryption
		for v := c.oldest; v < c.active; v++ {
			r.Snapshots = append(r.Snapshots, report.Snapshot{Key: report.Key{TransitVersion: v}, State: report.SnapshotRetired})
		}
		if got := selectPlanVersions(r); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
