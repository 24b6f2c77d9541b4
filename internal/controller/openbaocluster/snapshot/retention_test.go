package snapshot

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestRetentionNeverLosesRecentBackupsOrKeyVersions(t *testing.T) {
	// The last two versions have the same number, as after a restore and another rotation.
	versions := rapid.SampledFrom([]KeyVersion{{"a", 1, "10"}, {"b", 1, "10"}, {"a", 2, "20"}, {"a", 2, "30"}})
	rapid.Check(t, func(t *rapid.T) {
		keep, minAgeHours := rapid.IntRange(1, 4).Draw(t, "keep"), rapid.IntRange(0, 4).Draw(t, "minAge")
		contents := rapid.SliceOfN(rapid.SliceOfN(versions, 0, 3), 1, 12).Draw(t, "contents")
		var backups []verifiedBackup
		now := time.Unix(0, 0)
		for _, content := range contents {
			now = now.Add(time.Hour)
			backups = append(backups, verifiedBackup{Backup{Time: now}, Manifest{KeyVersions: content}})
		}

		expired := Retention{Keep: keep, MinAge: time.Duration(minAgeHours) * time.Hour}.selectExpired(backups, now)

		for i, backup := range backups {
			newer := contents[i+1:]
			isLastCopy := slices.ContainsFunc(backup.KeyVersions, func(v KeyVersion) bool { return !slices.Contains(slices.Concat(newer...), v) })
			want := len(newer) >= keep && len(newer) > minAgeHours && !isLastCopy
			if got := slices.Contains(expired, backup.Backup); got != want {
				t.Errorf("backup %d expired = %t, want %t", i, got, want)
			}
		}
	})
}
