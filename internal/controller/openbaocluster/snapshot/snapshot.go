// Package snapshot saves OpenBao Raft snapshots to a directory or an S3 bucket and restores them.
// Only Jobs access the store. See docs/design/openbao-backups.md.
//
// A snapshot counts as saved only after it has been read back and verified, and older snapshots are
// deleted only after that. The data cannot be decrypted without the seal key.
package snapshot

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/go-logr/logr"
	"github.com/openbao/openbao/api/v2"
)

// Options configures a snapshot.
type Options struct {
	Server
	Retention
	// Owner is recorded in the manifest. Only snapshots with the same owner are deleted.
	Owner string
	// KeyPaths lists the Transit keys whose versions are recorded even if they cannot be listed, as
	// MOUNTPATH/keys/KEYNAME.
	KeyPaths []string
	// AcceptedLosses lists the paths of the keys whose currently lost versions are no longer needed.
	AcceptedLosses []string
	// IgnoreUpTo is the name of another cluster's backup whose keys this cluster does not need.
	IgnoreUpTo string
}

// Take saves a snapshot of the leader and deletes expired snapshots. If only the latter fails, it
// returns both the result and an error.
func Take(ctx context.Context, store Store, o Options) (Result, error) {
	earlier, err := List(ctx, store)
	if err != nil {
		return Result{}, err
	}
	leader, health, err := o.waitForLeader(ctx)
	if err != nil {
		return Result{}, err
	}
	expected, err := readCatalog(ctx, store, earlier, selectHistory(earlier, health.ClusterID, o.IgnoreUpTo))
	if err != nil {
		return Result{}, err
	}
	now := time.Now().UTC().Truncate(time.Millisecond)
	backup := Backup{ClusterID: health.ClusterID, Time: nextBackupTime(earlier, now)}
	manifest := Manifest{Owner: o.Owner, Time: now, Version: health.Version}
	// Read the keys first, so that the snapshot contains every recorded version.
	digests := recordKeys(ctx, leader, o.KeyPaths, expected.listPaths(), &manifest)
	manifest.AcceptedLosses = expected.acceptLosses(manifest, o.AcceptedLosses)
	manifest.Losses = expected.findLost(manifest)

	file, err := createScratchFile()
	if err != nil {
		return Result{}, err
	}
	defer file.Close()
	hash := sha256.New()
	if err := leader.Sys().RaftSnapshotWithContext(ctx, io.MultiWriter(file, hash)); err != nil {
		return Result{}, fmt.Errorf("downloading the snapshot: %w", err)
	}
	if err := verifyArchive(file); err != nil {
		return Result{}, fmt.Errorf("verifying the snapshot: %w", err)
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return Result{}, err
	}
	manifest.SHA256 = fmt.Sprintf("%x", hash.Sum(nil))
	manifest.SealKeyID, manifest.AdditionalSealKeyID, err = readSealKeyIDs(file)
	if err != nil { // An unknown format must not prevent a backup.
		logr.FromContextOrDiscard(ctx).Error(err, "Cannot record the seal key ID")
	}
	if err := upload(ctx, store, backup, manifest, io.NewSectionReader(file, 0, size)); err != nil {
		return Result{}, err
	}

	result := Result{
		File:                backup.Name(),
		Size:                size,
		Time:                now,
		SealKeyID:           manifest.SealKeyID,
		AdditionalSealKeyID: manifest.AdditionalSealKeyID,
		KeyDigests:          digests,
		KeyLoss:             expected.describeLoss(manifest),
		OtherClusterIDs:     listOtherClusterIDs(earlier, backup.ClusterID),
	}
	return result, o.prune(ctx, store, earlier, verifiedBackup{backup, manifest})
}

// nextBackupTime returns a timestamp that sorts after all earlier backups. A backup from a Node whose
// clock was ahead would otherwise remain the newest, and a restore would lose the later keys.
func nextBackupTime(earlier []Backup, now time.Time) time.Time {
	if len(earlier) == 0 || now.After(earlier[len(earlier)-1].Time) {
		return now
	}
	offset := now.Sub(now.Truncate(time.Minute)) // This gives concurrent Jobs different names.
	return earlier[len(earlier)-1].Time.Add(time.Millisecond + offset)
}

// recordKeys adds the required, the listed and the expected keys to manifest. It returns the digest of
// the latest version of each key that the controller tracks. An unreadable key must not prevent a
// snapshot; the controller reports it as not backed up.
func recordKeys(ctx context.Context, leader *api.Client, required, expected []string, manifest *Manifest) (digests []string) {
	list, err := ListKeys(ctx, leader, required)
	if err != nil {
		logr.FromContextOrDiscard(ctx).Error(err, "Cannot list all keys")
	}
	unlisted := slices.DeleteFunc(expected, func(path string) bool { return slices.Contains(list.Paths, path) })
	for i, path := range slices.Concat(list.Paths, unlisted) {
		switch versions, err := ReadKeyVersions(ctx, leader, path); {
		case err != nil:
			logr.FromContextOrDiscard(ctx).Error(err, "Cannot record the versions of a key", "path", path)
		case len(versions) == 0:
			manifest.MissingKeys = append(manifest.MissingKeys, path)
		default:
			manifest.KeyVersions = append(manifest.KeyVersions, versions...)
			if i < min(len(list.Paths), MaxTrackedKeys) {
				digests = append(digests, versions[len(versions)-1].Digest())
			}
		}
	}
	return digests
}

func listOtherClusterIDs(backups []Backup, clusterID string) []string {
	var ids []string
	for _, backup := range slices.Backward(backups) {
		if backup.ClusterID != clusterID && !slices.Contains(ids, backup.ClusterID) && len(ids) < maxOtherClusterIDs {
			ids = append(ids, backup.ClusterID)
		}
	}
	return ids
}
