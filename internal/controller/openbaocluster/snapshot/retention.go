package snapshot

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/go-logr/logr"
)

// Retention determines which snapshots are deleted. A snapshot is retained if it is among the
// newest Keep, is younger than MinAge, or is the newest one that contains some key version.
type Retention struct {
	Keep   int
	MinAge time.Duration
}

// verifiedBackup is a backup whose content matches its manifest.
type verifiedBackup struct {
	Backup
	Manifest
}

// startTime prefers the time in the manifest, because one future-dated file moves all later names into
// the future.
func (b verifiedBackup) startTime() time.Time { return cmp.Or(b.Manifest.Time, b.Backup.Time) }

// selectExpired returns the backups to delete. The input is ordered oldest first.
func (r Retention) selectExpired(backups []verifiedBackup, now time.Time) []Backup {
	var expired []Backup
	retained := map[KeyVersion]bool{}
	for i, backup := range slices.Backward(backups) {
		isRecent := len(backups)-i <= r.Keep || now.Sub(backup.startTime()) <= r.MinAge
		isLastCopy := slices.ContainsFunc(backup.KeyVersions, func(v KeyVersion) bool { return !retained[v] })
		if !isRecent && !isLastCopy {
			expired = append(expired, backup.Backup)
			continue
		}
		for _, version := range backup.KeyVersions {
			retained[version] = true
		}
	}
	return expired
}

// prune verifies the earlier backups with the cluster ID and owner of latest, then deletes the expired
// ones. A backup that is unreadable or corrupt is neither deleted nor counted as a copy. prune returns
// the first such problem after it has processed the others.
func (r Retention) prune(ctx context.Context, store Store, earlier []Backup, latest verifiedBackup) error {
	var owned []verifiedBackup
	var problem error
	for _, backup := range earlier {
		if backup.ClusterID != latest.ClusterID {
			continue
		}
		manifest, err := readManifest(ctx, store, backup)
		if err == nil && (manifest.SHA256 == "" || manifest.Owner != latest.Owner) {
			continue
		}
		if err == nil {
			err = copyVerified(ctx, store, backup, manifest, io.Discard)
		}
		switch {
		case err == nil:
			owned = append(owned, verifiedBackup{backup, manifest})
		case isConnectionError(err):
			return err
		case !errors.Is(err, fs.ErrNotExist): // A concurrent Job may have deleted the backup.
			problem = cmp.Or(problem, err)
		}
	}
	for _, backup := range r.selectExpired(append(owned, latest), latest.startTime()) {
		if err := deleteBackup(ctx, store, backup); err != nil {
			return err
		}
		logr.FromContextOrDiscard(ctx).Info("Deleted expired snapshot", "file", backup.Name())
	}
	return problem
}
