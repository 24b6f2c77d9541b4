package snapshot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"

	"github.com/openbao/openbao/api/v2"
)

// KeyVersion identifies one version of a Transit key.
type KeyVersion struct {
	// Path is MOUNTPATH/keys/KEYNAME.
	Path    string `json:"path"`
	Version int64  `json:"version"`
	// Created is the Unix creation time as OpenBao reports it. It distinguishes versions that have
	// the same number because the key was re-created, or was rotated again after a restore.
	Created string `json:"created"`
}

// Digest returns a short identifier of the version.
func (v KeyVersion) Digest() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", v.Path, v.Version, v.Created))
	return fmt.Sprintf("%x", sum[:4])
}

// ReadKeyVersions returns the versions of the Transit key at path that can decrypt, oldest first.
// It returns none if the key or its mount does not exist.
func ReadKeyVersions(ctx context.Context, client *api.Client, path string) ([]KeyVersion, error) {
	response, err := client.Logical().ReadWithContext(ctx, path)
	if err != nil || response == nil {
		return nil, err
	}
	keys, _ := response.Data["keys"].(map[string]any)
	var versions []KeyVersion
	for number, created := range keys {
		version, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%s is not a Transit key", path)
		}
		versions = append(versions, KeyVersion{Path: path, Version: version, Created: fmt.Sprint(created)})
	}
	slices.SortFunc(versions, func(a, b KeyVersion) int { return cmp.Compare(a.Version, b.Version) })
	return versions, nil
}
