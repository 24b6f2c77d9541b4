package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	fileLayout     = "20060102T150405.000Z.snap"
	manifestSuffix = ".json"
)

var clusterIDPattern = regexp.MustCompile(`^[-0-9a-f]{36}$`)

// Backup identifies a snapshot in a store.
type Backup struct {
	ClusterID string
	Time      time.Time
}

// Name returns the snapshot's name in the store: CLUSTERID/TIMESTAMP.snap.
func (b Backup) Name() string { return b.ClusterID + "/" + b.Time.UTC().Format(fileLayout) }

func (b Backup) manifestName() string { return b.Name() + manifestSuffix }

// Manifest describes a snapshot. It is stored next to the snapshot as JSON and contains no secrets.
type Manifest struct {
	// Owner is the UID of the OpenBaoCluster that took the snapshot. Unlike the cluster ID, it
	// differs between a cluster and its restored copy.
	Owner string `json:"owner"`
	// Time is when the snapshot started. The backup's name can be later; see nextBackupTime.
	Time time.Time `json:"time,omitzero"`
	// Version is the OpenBao version.
	Version string `json:"version"`
	// SHA256 is the hexadecimal digest of the snapshot file.
	SHA256 string `json:"sha256"`
	// SealKeyID identifies the seal key that is needed to unseal the snapshot, if it is known.
	SealKeyID string `json:"sealKeyID,omitempty"`
	// AdditionalSealKeyID identifies a second key that a snapshot from the middle of a rotation needs.
	AdditionalSealKeyID string `json:"additionalSealKeyID,omitempty"`
	// KeyVersions lists the Transit key versions that existed when the snapshot started, with those of
	// each key in ascending order.
	KeyVersions []KeyVersion `json:"keyVersions,omitempty"`
	// MissingKeys lists the paths of the expected keys that did not exist. A key that is in neither list
	// could not be read.
	MissingKeys []string `json:"missingKeys,omitempty"`
	// Losses lists the expected versions that the snapshot lacks. Every manifest repeats them, because the
	// only backup that holds a version can become unreadable.
	Losses []LostVersion `json:"losses,omitempty"`
	// AcceptedLosses lists the versions in earlier backups that the cluster no longer needs.
	AcceptedLosses []KeyVersion `json:"acceptedLosses,omitempty"`
}

// List returns the backups of all clusters, oldest first. It ignores unrelated files, and waits up to a
// minute for the store to accept connections.
func List(ctx context.Context, store Store) ([]Backup, error) {
	var names []string
	err := retryFirstRequest(ctx, func() (err error) {
		names, err = store.List(ctx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("listing backups: %w", err)
	}
	var backups []Backup
	for _, name := range names {
		clusterID, file, _ := strings.Cut(name, "/")
		if taken, err := time.Parse(fileLayout, file); err == nil && clusterIDPattern.MatchString(clusterID) {
			backups = append(backups, Backup{ClusterID: clusterID, Time: taken})
		}
	}
	slices.SortFunc(backups, func(a, b Backup) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ClusterID, b.ClusterID)) })
	return backups, nil
}

// Newest returns a cluster's newest backup in the result of List, or false if it has none.
func Newest(backups []Backup, clusterID string) (Backup, bool) {
	for _, backup := range slices.Backward(backups) {
		if backup.ClusterID == clusterID {
			return backup, true
		}
	}
	return Backup{}, false
}

// FindNewestOwned returns a cluster's newest backup, skipping those whose manifest names another owner,
// such as a restored copy of the cluster. An empty owner matches every backup. The error wraps
// ErrNotFound if there is none.
func FindNewestOwned(ctx context.Context, store Store, clusterID, owner string) (Backup, error) {
	backups, err := List(ctx, store)
	if err != nil {
		return Backup{}, err
	}
	for _, backup := range slices.Backward(backups) {
		if backup.ClusterID != clusterID {
			continue
		}
		manifest, err := readManifest(ctx, store, backup)
		if err != nil {
			return Backup{}, err
		}
		if owner == "" || manifest.Owner == "" || manifest.Owner == owner {
			return backup, nil
		}
	}
	return Backup{}, fmt.Errorf("%w for cluster %s and owner %q; take a snapshot", ErrNotFound, clusterID, owner)
}

// Download copies a backup to an empty file, verifies it and rewinds the file. The error wraps
// ErrCorrupt if a checksum does not match. A backup without a manifest is verified only against the
// checksums in its archive, and the returned manifest is empty.
func Download(ctx context.Context, store Store, backup Backup, file *os.File) (Manifest, error) {
	manifest, err := readManifest(ctx, store, backup)
	if err != nil {
		return manifest, err
	}
	if err := copyVerified(ctx, store, backup, manifest, file); err != nil {
		return manifest, err
	}
	if err := verifyArchive(file); err != nil {
		return manifest, fmt.Errorf("%w %s: %w", ErrCorrupt, backup.Name(), err)
	}
	_, err = file.Seek(0, io.SeekStart)
	return manifest, err
}

// Verify checks that the store holds an intact backup with the given name, and its manifest. The error
// wraps ErrNotFound or ErrCorrupt if it does not.
func Verify(ctx context.Context, store Store, name string) (Result, error) {
	backups, err := List(ctx, store)
	if err != nil {
		return Result{}, err
	}
	i := slices.IndexFunc(backups, func(b Backup) bool { return b.Name() == name })
	if i < 0 {
		return Result{}, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	manifest, err := readManifest(ctx, store, backups[i])
	if err != nil {
		return Result{}, err
	}
	if manifest.SHA256 == "" {
		return Result{}, fmt.Errorf("%w: %s", ErrNotFound, backups[i].manifestName())
	}
	if err := copyVerified(ctx, store, backups[i], manifest, io.Discard); err != nil {
		return Result{}, err
	}
	return Result{File: name}, nil
}

// readManifest returns an empty manifest if the backup has none.
func readManifest(ctx context.Context, store Store, backup Backup) (Manifest, error) {
	var content bytes.Buffer
	var manifest Manifest
	switch err := store.Get(ctx, backup.manifestName(), &content); {
	case errors.Is(err, fs.ErrNotExist):
		return manifest, nil
	case err != nil:
		return manifest, fmt.Errorf("reading %s: %w", backup.manifestName(), err)
	}
	if err := json.Unmarshal(content.Bytes(), &manifest); err != nil {
		return manifest, fmt.Errorf("%w %s: %w", ErrCorrupt, backup.manifestName(), err)
	}
	return manifest, nil
}

// copyVerified copies a backup to w and compares it with the digest in the manifest, if any.
func copyVerified(ctx context.Context, store Store, backup Backup, manifest Manifest, w io.Writer) error {
	hash := sha256.New()
	if err := store.Get(ctx, backup.Name(), io.MultiWriter(w, hash)); err != nil {
		return fmt.Errorf("reading %s: %w", backup.Name(), err)
	}
	if manifest.SHA256 != "" && manifest.SHA256 != fmt.Sprintf("%x", hash.Sum(nil)) {
		return fmt.Errorf("%w %s: its SHA-256 digest differs from the manifest", ErrCorrupt, backup.Name())
	}
	return nil
}

// upload stores a backup and reads it back. The manifest is written first, so that an interruption
// cannot leave a snapshot without one.
func upload(ctx context.Context, store Store, backup Backup, manifest Manifest, archive *io.SectionReader) error {
	content, err := json.MarshalIndent(manifest, "", "  ")
	if err != nil {
		return err
	}
	if err := store.Put(ctx, backup.manifestName(), bytes.NewReader(content), int64(len(content))); err != nil {
		return fmt.Errorf("writing the manifest: %w", err)
	}
	if err = store.Put(ctx, backup.Name(), archive, archive.Size()); err == nil {
		err = copyVerified(ctx, store, backup, manifest, io.Discard)
	}
	if err != nil {
		_ = deleteBackup(ctx, store, backup) // A restore would otherwise select the unverified file.
		return fmt.Errorf("writing the snapshot: %w", err)
	}
	return nil
}

func deleteBackup(ctx context.Context, store Store, backup Backup) error {
	for _, name := range []string{backup.Name(), backup.manifestName()} {
		if err := store.Delete(ctx, name); err != nil {
			return fmt.Errorf("deleting %s: %w", name, err)
		}
	}
	return nil
}

// createScratchFile returns a file that disappears when it is closed.
func createScratchFile() (*os.File, error) {
	file, err := os.CreateTemp("", "snapshot-")
	if err != nil {
		return nil, fmt.Errorf("creating a temporary file: %w", err)
	}
	if err := os.Remove(file.Name()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}
