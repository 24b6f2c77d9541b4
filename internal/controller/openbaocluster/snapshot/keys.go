package snapshot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/openbao/openbao/api/v2"
)

const (
	// CanaryMount is the Transit mount of restore drills. It protects no data, so ListKeys omits it.
	CanaryMount = "baokms-canary"
	// MaxTrackedKeys is the number of keys, from the start of KeyList.Paths, that a Report has room for.
	MaxTrackedKeys = 200
)

const keysSegment = "/keys/"

// KeyPath returns the API path of a Transit key's metadata.
func KeyPath(mount, name string) string { return mount + keysSegment + name }

// SplitKeyPath is the inverse of KeyPath.
func SplitKeyPath(path string) (mount, name string) {
	i := strings.LastIndex(path, keysSegment)
	if i < 0 {
		return "", path
	}
	return path[:i], path[i+len(keysSegment):]
}

// KeyVersion identifies one version of a Transit key.
type KeyVersion struct {
	// Path is MOUNTPATH/keys/KEYNAME.
	Path    string `json:"path"`
	Version int64  `json:"version"`
	// Created is the creation time as OpenBao reports it, in Unix seconds for a symmetric key. It
	// distinguishes versions that have the same number because the key was re-created, or was rotated
	// again after a restore.
	Created string `json:"created"`
}

// Digest returns a short identifier of the version.
func (v KeyVersion) Digest() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", v.Path, v.Version, v.Created))
	return fmt.Sprintf("%x", sum[:4])
}

// IsLostFrom reports whether v is lost or replaced, given the result of ReadKeyVersions for its key. A
// version below the oldest one is not lost, because OpenBao hides those below min_decryption_version.
func (v KeyVersion) IsLostFrom(versions []KeyVersion) bool {
	return len(versions) == 0 || v.Version >= versions[0].Version && !slices.Contains(versions, v)
}

func compareVersions(a, b KeyVersion) int {
	return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Version, b.Version), cmp.Compare(a.Created, b.Created))
}

// ReadKeyVersions returns the versions of the Transit key at path that can decrypt, oldest first.
// It returns none if the key is soft-deleted, or if it or its mount does not exist.
func ReadKeyVersions(ctx context.Context, client *api.Client, path string) ([]KeyVersion, error) {
	response, err := client.Logical().ReadWithContext(ctx, path)
	if err != nil || response == nil || response.Data["soft_deleted"] == true {
		return nil, err
	}
	keys, _ := response.Data["keys"].(map[string]any)
	var versions []KeyVersion
	for number, created := range keys {
		version, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%s is not a Transit key", path)
		}
		if asymmetric, ok := created.(map[string]any); ok {
			created = asymmetric["creation_time"]
		}
		versions = append(versions, KeyVersion{Path: path, Version: version, Created: fmt.Sprint(created)})
	}
	slices.SortFunc(versions, compareVersions)
	return versions, nil
}

// KeyList is the result of ListKeys.
type KeyList struct {
	// Paths contains the required keys, followed by all others in sorted order.
	Paths []string
	// UnlistedMounts contains the Transit mounts that have no required key and may not be listed.
	UnlistedMounts []string
}

// ListKeys returns the required keys, which need not exist, and all other keys in their mounts and in
// the Transit mounts of the root namespace. With an error, the result is valid but incomplete.
func ListKeys(ctx context.Context, client *api.Client, required []string) (KeyList, error) {
	isRequired := map[string]bool{}
	engines, err := client.Sys().ListMountsWithContext(ctx)
	for path, engine := range engines {
		if mount := strings.TrimSuffix(path, "/"); engine.Type == "transit" && mount != CanaryMount {
			isRequired[mount] = false
		}
	}
	for _, path := range required {
		mount, _ := SplitKeyPath(path)
		isRequired[mount] = true
	}
	list := KeyList{Paths: slices.Clone(required)}
	for _, mount := range slices.Sorted(maps.Keys(isRequired)) {
		paths, listErr := listMount(ctx, client, mount)
		if isForbidden(listErr) && !isRequired[mount] {
			list.UnlistedMounts = append(list.UnlistedMounts, mount)
			continue
		}
		err = cmp.Or(err, listErr)
		list.Paths = append(list.Paths, slices.DeleteFunc(paths, func(path string) bool { return slices.Contains(required, path) })...)
	}
	return list, err
}

// ListOtherNamespaces returns the top-level namespaces that contain none of the keys at paths. ListKeys
// cannot tell whether they have Transit keys.
func ListOtherNamespaces(ctx context.Context, client *api.Client, paths []string) ([]string, error) {
	folders, err := listNames(ctx, client, "sys/namespaces")
	var names []string
	for _, folder := range folders {
		if !slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path, folder) }) {
			names = append(names, strings.TrimSuffix(folder, "/"))
		}
	}
	return names, err
}

func isForbidden(err error) bool {
	response, _ := errors.AsType[*api.ResponseError](err)
	return response != nil && response.StatusCode == http.StatusForbidden
}

func listMount(ctx context.Context, client *api.Client, mount string) ([]string, error) {
	names, err := listNames(ctx, client, mount+"/keys")
	var paths []string
	for _, name := range names {
		if !strings.HasSuffix(name, "/") { // The import/ folder holds the wrapping key.
			paths = append(paths, KeyPath(mount, name))
		}
	}
	return paths, err
}

// listNames returns the sorted entries at a path. Those of folders end with a slash.
func listNames(ctx context.Context, client *api.Client, path string) ([]string, error) {
	response, err := client.Logical().ListWithContext(ctx, path)
	if err != nil || response == nil {
		return nil, err
	}
	entries, _ := response.Data["keys"].([]any)
	var names []string
	for _, entry := range entries {
		names = append(names, fmt.Sprint(entry))
	}
	slices.Sort(names)
	return names, nil
}
