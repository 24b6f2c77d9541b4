package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/go-logr/logr"
)

// KeyLoss describes the key versions that earlier backups hold but a snapshot lacks.
type KeyLoss struct {
	// Path and Version identify the highest lost version of the first affected key.
	Path    string `json:"path"`
	Version int64  `json:"version"`
	// File is the newest backup that holds this version.
	File string `json:"file"`
}

// LostVersion is a key version that a snapshot lacks, although an earlier backup holds it.
type LostVersion struct {
	KeyVersion
	// File is the newest backup that holds this version.
	File string `json:"file"`
}

// catalog is the record of the key versions that a cluster should have. It includes the backups of
// every owner, because a restored cluster continues the history of its source.
type catalog struct {
	// newest maps each expected version to the name of the newest backup that holds it.
	newest map[KeyVersion]string
	// accepted contains the versions whose loss an administrator has accepted.
	accepted map[KeyVersion]bool
}

func newCatalog() catalog {
	return catalog{newest: map[KeyVersion]string{}, accepted: map[KeyVersion]bool{}}
}

// readCatalog reads the manifests of a cluster's backups, which are ordered oldest first. It skips
// those that are damaged or archived, so that they prevent neither a snapshot nor a restore.
func readCatalog(ctx context.Context, store Store, backups []Backup, clusterID string) (catalog, error) {
	c := newCatalog()
	for _, backup := range backups {
		if backup.ClusterID != clusterID {
			continue
		}
		switch manifest, err := readManifest(ctx, store, backup); {
		case isConnectionError(err):
			return c, err
		case err != nil:
			logr.FromContextOrDiscard(ctx).Error(err, "Cannot compare the key versions with a backup", "file", backup.Name())
		default:
			c.add(backup, manifest)
		}
	}
	return c, nil
}

// selectHistory returns the ID of the cluster whose key versions a snapshot should have. A cluster without
// backups succeeds the one that wrote the newest backup, unless that is the backup named ignoreUpTo. This is
// the rule of Selection, for a cluster that was initialized before it had a store.
func selectHistory(backups []Backup, clusterID, ignoreUpTo string) string {
	if _, hasBackups := Newest(backups, clusterID); hasBackups || len(backups) == 0 || backups[len(backups)-1].Name() == ignoreUpTo {
		return clusterID
	}
	return backups[len(backups)-1].ClusterID
}

// add records a backup that is newer than all earlier ones. A version that reappears is expected
// again, so a copy of the cluster cannot accept a later loss of the original.
func (c catalog) add(backup Backup, manifest Manifest) {
	for _, version := range manifest.AcceptedLosses {
		c.accept(version)
	}
	for _, lost := range manifest.Losses {
		if c.newest[lost.KeyVersion] == "" && !c.accepted[lost.KeyVersion] {
			c.newest[lost.KeyVersion] = lost.File
		}
	}
	for _, version := range manifest.KeyVersions {
		c.newest[version] = backup.Name()
		delete(c.accepted, version)
	}
}

func (c catalog) accept(version KeyVersion) {
	c.accepted[version] = true
	delete(c.newest, version)
}

// listPaths returns the keys that have an expected version.
func (c catalog) listPaths() []string {
	paths := map[string]bool{}
	for version := range c.newest {
		paths[version.Path] = true
	}
	return slices.Sorted(maps.Keys(paths))
}

// findLost returns, in sorted order, the expected versions that a snapshot lacks. It ignores the keys
// that could not be read for the snapshot.
func (c catalog) findLost(manifest Manifest) []LostVersion {
	present := map[string][]KeyVersion{}
	for _, path := range manifest.MissingKeys {
		present[path] = nil
	}
	for _, version := range manifest.KeyVersions {
		present[version.Path] = append(present[version.Path], version)
	}
	var lost []LostVersion
	for _, version := range slices.SortedFunc(maps.Keys(c.newest), compareVersions) {
		if versions, wasRead := present[version.Path]; wasRead && version.IsLostFrom(versions) {
			lost = append(lost, LostVersion{version, c.newest[version]})
		}
	}
	return lost
}

// describeLoss summarizes the result of findLost. It returns nil if no version is lost.
func (c catalog) describeLoss(manifest Manifest) *KeyLoss {
	lost := c.findLost(manifest)
	if len(lost) == 0 {
		return nil
	}
	loss := &KeyLoss{Path: lost[0].Path}
	for _, version := range lost {
		if version.Path == loss.Path {
			loss.Version, loss.File = version.Version, version.File
		}
	}
	return loss
}

// acceptLosses stops expecting the lost versions of the keys at paths. It returns all losses that have
// been accepted so far. Every manifest repeats them, because the earlier manifests expire.
func (c catalog) acceptLosses(manifest Manifest, paths []string) []KeyVersion {
	for _, lost := range c.findLost(manifest) {
		if slices.Contains(paths, lost.Path) {
			c.accept(lost.KeyVersion)
		}
	}
	return slices.SortedFunc(maps.Keys(c.accepted), compareVersions)
}

// CheckKeyVersions compares a backup with the earlier ones of its cluster. The error wraps ErrDiverged
// if the backup lacks a key version that one of them holds, and that loss has not been accepted.
func CheckKeyVersions(ctx context.Context, store Store, backup Backup, manifest Manifest) error {
	backups, err := List(ctx, store)
	if err != nil {
		return err
	}
	earlier := slices.DeleteFunc(backups, func(b Backup) bool { return !b.Time.Before(backup.Time) })
	expected, err := readCatalog(ctx, store, earlier, backup.ClusterID)
	if err != nil {
		return err
	}
	expected.add(backup, manifest)
	if loss := expected.describeLoss(manifest); loss != nil {
		return fmt.Errorf("%w: %s lacks version %d of %s, which is in %s", ErrDiverged, backup.Name(), loss.Version, loss.Path, loss.File)
	}
	return nil
}
