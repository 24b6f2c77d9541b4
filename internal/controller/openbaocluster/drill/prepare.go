package drill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

// Prepare passes these files to Run.
const (
	snapshotFile = "sanitized.snap"
	resultFile   = "backup.json"
)

var (
	// systemPrefixes select the storage entries that OpenBao needs to unseal and authorize a request.
	systemPrefixes = []string{"core/", "sys/policy/", "sys/token/salt"}
	// excludedPrefixes select the system entries that refer to other servers or to omitted data.
	excludedPrefixes = []string{"core/audit", "core/local-audit", "core/leader/", "core/lock", "core/namespaces/"}
)

// Prepare downloads and verifies a cluster's newest backup, and writes a sanitized copy to dir. It
// selects no backup of another owner, and rejects one that lacks a key version of an earlier backup.
func Prepare(ctx context.Context, store snapshot.Store, clusterID, owner, dir string) (snapshot.Result, error) {
	backup, err := snapshot.FindNewestOwned(ctx, store, clusterID, owner)
	if err != nil {
		return snapshot.Result{}, err
	}
	archive, err := os.CreateTemp("", "snapshot-")
	if err != nil {
		return snapshot.Result{}, err
	}
	defer os.Remove(archive.Name())
	defer archive.Close()
	manifest, err := snapshot.Download(ctx, store, backup, archive)
	if err != nil {
		return snapshot.Result{}, err
	}
	if err := snapshot.CheckKeyVersions(ctx, store, backup, manifest); err != nil {
		return snapshot.Result{}, err
	}
	result := snapshot.Result{File: backup.Name(), Time: backup.Time}
	if result.SealKeyID, err = snapshot.ReadSealKeyID(archive); err == nil {
		err = writeInputs(archive, result, dir)
	}
	if err != nil {
		return snapshot.Result{}, fmt.Errorf("preparing %s: %w", backup.Name(), err)
	}
	return result, nil
}

func writeInputs(archive io.ReadSeeker, result snapshot.Result, dir string) error {
	sanitized, err := sanitizeSnapshot(archive)
	if err != nil {
		return err
	}
	description, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(dir, snapshotFile), sanitized, 0o600),
		os.WriteFile(filepath.Join(dir, resultFile), description, 0o600))
}

// sanitizeSnapshot keeps only the system entries and the canary's mounts. A complete copy would revoke
// expired leases and rotate database passwords that the live cluster still uses.
func sanitizeSnapshot(archive io.ReadSeeker) ([]byte, error) {
	var mounts []string
	err := snapshot.WalkEntries(archive, func(key string, _ []byte) {
		// The mount table is encrypted, so identify the mounts by their entries: KIND/UUID/PATH.
		parts := strings.SplitAfterN(key, "/", 3)
		if len(parts) == 3 && (parts[0] == "logical/" && parts[2] == "policy/"+canaryName ||
			parts[0] == "auth/" && parts[2] == "role/"+canaryName) {
			mounts = append(mounts, parts[0]+parts[1])
		}
	})
	if err != nil {
		return nil, err
	}
	if len(mounts) != 2 {
		return nil, errors.New("the snapshot must contain exactly one Transit key and one auth role named " + canaryName)
	}
	included := slices.Concat(systemPrefixes, mounts)
	return snapshot.Filter(archive, func(key string) bool {
		matches := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
		return slices.ContainsFunc(included, matches) && !slices.ContainsFunc(excludedPrefixes, matches)
	})
}
