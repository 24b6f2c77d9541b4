package install

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/internal/bundle"
)

// minFreeBytes is the space that must remain available for containers, logs and etcd.
const minFreeBytes = 128 << 20

// hiddenPath returns a name next to path that the kubelet does not load as a static pod.
func hiddenPath(path, suffix string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".baokms-"+suffix)
}

func backupPath(path string) string { return hiddenPath(path, "backup") }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

func isInstalled(f bundle.File) bool {
	content, err := os.ReadFile(f.Target)
	return err == nil && bytes.Equal(content, f.Content)
}

// writeFile replaces f.Target atomically and durably.
func writeFile(f bundle.File) error {
	gid, err := lookupGroup(f.Group)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(f.Target), 0o755); err != nil { //nolint:gosec // tmpfiles.d creates the private directories.
		return err
	}
	temporary := hiddenPath(f.Target, "new")
	if err := removeFile(temporary); err != nil {
		return err
	}
	file, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(f.Content)
	if err := errors.Join(err, file.Chown(-1, gid), file.Chmod(f.Mode), file.Sync(), file.Close()); err != nil {
		return errors.Join(err, removeFile(temporary))
	}
	return renameFile(temporary, f.Target)
}

// lookupGroup resolves a group name or ID. It returns -1, which keeps a file's group, for "".
func lookupGroup(name string) (int, error) {
	if name == "" {
		return -1, nil
	}
	if gid, err := strconv.Atoi(name); err == nil {
		return gid, nil
	}
	group, err := user.LookupGroup(name)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(group.Gid)
}

// writeWithBackup is like writeFile, but keeps an existing target as a hard link, which can be
// restored even on a full disk. The backup of an interrupted run takes precedence.
func writeWithBackup(f bundle.File) error {
	if err := os.Link(f.Target, backupPath(f.Target)); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return writeFile(f)
}

// restoreBackups undoes writeWithBackup for the paths that have a backup.
func restoreBackups(paths ...string) error {
	for _, path := range paths {
		if err := renameFile(backupPath(path), path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return discardBackups(paths...) // renaming has no effect if both names link to one file
}

func discardBackups(paths ...string) (err error) {
	for _, path := range paths {
		err = errors.Join(err, removeFile(backupPath(path)))
	}
	return err
}

func renameFile(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return syncParent(to)
}

// removeFile durably removes a file if it exists.
func removeFile(path string) error {
	if !exists(path) {
		return nil
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	return syncParent(path)
}

func syncParent(path string) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// checkFreeSpace verifies that each existing directory has room for size bytes plus minFreeBytes.
func checkFreeSpace(size int64, dirs ...string) error {
	required := uint64(size) + minFreeBytes
	for _, dir := range dirs {
		var stat unix.Statfs_t
		if unix.Statfs(dir, &stat) != nil {
			continue
		}
		if free := stat.Bavail * uint64(stat.Bsize); free < required {
			return refuse("%s has %s of free space, but needs %s; free disk space and run the command again",
				dir, humanize.IBytes(free), humanize.IBytes(required))
		}
	}
	return nil
}

// checkRestartSpace verifies that a stopped container or service could start again.
func checkRestartSpace() error {
	return checkFreeSpace(0, "/etc", "/var/lib", "/var/lib/kubelet", "/var/lib/containerd", "/var/lib/containers", "/var/log")
}
