package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apimachinery/pkg/util/wait"
)

// restoreTimeout limits the wait for OpenBao to load a snapshot that it has accepted.
const restoreTimeout = 5 * time.Minute

// Selection describes what a new cluster starts from.
//
// The newest backup in the store must either be the one to restore or be named in IgnoreUpTo. A
// selection that remains in a manifest therefore cannot ignore backups that are taken later.
type Selection struct {
	// ClusterID is the cluster to restore. If it is empty, the new cluster starts without data.
	ClusterID string
	// Snapshot is a file name in the cluster's folder. It defaults to the newest one.
	Snapshot string
	// IgnoreUpTo is the name of a backup, as returned by Backup.Name.
	IgnoreUpTo string
	// Version is the OpenBao version of the new cluster. Backups of later versions are rejected.
	Version string
	// SealKeyIDs lists the static seal keys of the new cluster. It is empty for other seals.
	SealKeyIDs []string
}

// selectBackup applies the selection to the result of List. It returns the zero value if the new
// cluster may start without data.
func (s Selection) selectBackup(backups []Backup) (Backup, error) {
	if len(backups) == 0 {
		if s.ClusterID != "" {
			return Backup{}, fmt.Errorf("%w: the store contains no backups", ErrNotFound)
		}
		return Backup{}, nil
	}
	newest, candidates := backups[len(backups)-1], backups
	if s.Snapshot != "" {
		candidates = slices.DeleteFunc(slices.Clone(backups), func(b Backup) bool { return b.Name() != s.ClusterID+"/"+s.Snapshot })
	}
	selected, found := Newest(candidates, s.ClusterID)
	if !found && s.ClusterID != "" {
		return Backup{}, fmt.Errorf("%w: nothing matches %s/%s; the newest backup is %s", ErrNotFound, s.ClusterID, s.Snapshot, newest.Name())
	}
	if newest.Name() != selected.Name() && newest.Name() != s.IgnoreUpTo {
		return Backup{}, fmt.Errorf("%w: the newest is %s, from cluster %s", ErrBackupsExist, newest.Name(), newest.ClusterID)
	}
	return selected, nil
}

// download writes the selected backup to file. The result is empty if there is nothing to restore.
func (s Selection) download(ctx context.Context, store Store, file *os.File) (Result, error) {
	backups, err := List(ctx, store)
	if err != nil {
		return Result{}, err
	}
	backup, err := s.selectBackup(backups)
	if err != nil || s.ClusterID == "" {
		return Result{}, err
	}
	manifest, err := Download(ctx, store, backup, file)
	if err != nil {
		return Result{}, err
	}
	if s.Snapshot == "" {
		if err := CheckKeyVersions(ctx, store, backup, manifest); err != nil {
			return Result{}, err
		}
	}
	if err := s.checkCompatibility(backup, manifest); err != nil {
		return Result{}, err
	}
	return Result{File: backup.Name(), Time: backup.Time}, nil
}

// checkCompatibility rejects a backup that the new cluster cannot open. OpenBao accepts a snapshot
// whose root key it cannot decrypt, as long as it can decrypt the checksums, and then stays sealed.
func (s Selection) checkCompatibility(backup Backup, manifest Manifest) error {
	source, sourceErr := version.ParseGeneric(manifest.Version)
	target, targetErr := version.ParseGeneric(s.Version)
	if sourceErr == nil && targetErr == nil && target.LessThan(source) {
		return fmt.Errorf("backup %s requires OpenBao %s or later, but the new cluster has version %s", backup.Name(), source, target)
	}
	for _, id := range []string{manifest.SealKeyID, manifest.AdditionalSealKeyID} {
		if id != "" && len(s.SealKeyIDs) > 0 && !slices.Contains(s.SealKeyIDs, id) {
			return fmt.Errorf("%w: backup %s requires key %s", ErrSealKeyMissing, backup.Name(), id)
		}
	}
	return nil
}

// Check validates a selection and verifies the selected backup, if any. It changes nothing.
func Check(ctx context.Context, store Store, s Selection) (Result, error) {
	file, err := createScratchFile()
	if err != nil {
		return Result{}, err
	}
	defer file.Close()
	return s.download(ctx, store, file)
}

// Restore replaces all data of a single-node cluster with the selected backup. It does nothing if
// the server already has the selected cluster ID, so it is safe to repeat. The node must be
// restarted before others join it.
func Restore(ctx context.Context, store Store, s Selection, server Server) (Result, error) {
	file, err := createScratchFile()
	if err != nil {
		return Result{}, err
	}
	defer file.Close()
	result, err := s.download(ctx, store, file)
	if err != nil {
		return Result{}, err
	}
	leader, health, err := server.waitForLeader(ctx)
	if err != nil {
		return Result{}, err
	}
	if health.ClusterID == s.ClusterID {
		return result, nil
	}
	// Without force, OpenBao rejects a snapshot that its seal cannot decrypt.
	if err := leader.Sys().RaftSnapshotRestoreWithContext(ctx, file, false); err != nil {
		return Result{}, fmt.Errorf("restoring %s: %w", result.File, err)
	}
	// OpenBao responds before it loads the snapshot.
	if err := server.waitForClusterID(ctx, s.ClusterID); err != nil {
		return Result{}, fmt.Errorf("waiting for OpenBao to load %s: %w", result.File, err)
	}
	return result, nil
}

// waitForClusterID waits until the leader reports id. After a timeout, it returns the reason why the
// last complete attempt failed.
func (s Server) waitForClusterID(ctx context.Context, id string) error {
	var cause error
	err := wait.PollUntilContextTimeout(ctx, time.Second/2, restoreTimeout, true, func(ctx context.Context) (bool, error) {
		_, health, err := s.newLeaderClient(ctx)
		if err == nil && health.ClusterID != id {
			err = fmt.Errorf("the leader reports the cluster ID %s instead of %s", health.ClusterID, id)
		}
		if ctx.Err() == nil {
			cause = err
		}
		return err == nil, nil
	})
	if err != nil {
		return cmp.Or(cause, err)
	}
	return nil
}
