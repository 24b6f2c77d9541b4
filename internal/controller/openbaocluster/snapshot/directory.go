package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// tempPattern names the files that Put has not completed.
const tempPattern = ".partial-*"

// directoryStore is the path of a directory that implements Store.
type directoryStore string

func (d directoryStore) path(name string) string { return filepath.Join(string(d), name) }

func (d directoryStore) List(context.Context) ([]string, error) {
	folders, err := os.ReadDir(string(d))
	if err != nil {
		return nil, classifyFileError(err)
	}
	var names []string
	for _, folder := range folders {
		if !clusterIDPattern.MatchString(folder.Name()) {
			continue // Other directories, such as lost+found, may be unreadable.
		}
		files, err := os.ReadDir(d.path(folder.Name()))
		if err != nil {
			return nil, classifyFileError(err)
		}
		for _, file := range files {
			names = append(names, folder.Name()+"/"+file.Name())
		}
	}
	return names, nil
}

func (d directoryStore) Get(_ context.Context, name string, w io.Writer) error {
	file, err := os.Open(d.path(name))
	if err != nil {
		return classifyFileError(err)
	}
	defer file.Close()
	_, err = io.Copy(w, file)
	return classifyFileError(err)
}

func (d directoryStore) Put(_ context.Context, name string, r io.Reader, _ int64) error {
	dir := filepath.Dir(d.path(name))
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return classifyFileError(err)
	}
	removeStaleTempFiles(dir)
	file, err := os.CreateTemp(dir, tempPattern)
	if err != nil {
		return classifyFileError(err)
	}
	defer func() { _ = os.Remove(file.Name()) }() // This has no effect after the rename.
	_, err = io.Copy(file, r)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return classifyFileError(err)
	}
	if err := os.Rename(file.Name(), d.path(name)); err != nil {
		return classifyFileError(err)
	}
	return classifyFileError(errors.Join(syncDir(dir), syncDir(string(d))))
}

func (d directoryStore) Delete(_ context.Context, name string) error {
	if err := os.Remove(d.path(name)); !errors.Is(err, fs.ErrNotExist) {
		return classifyFileError(err)
	}
	return nil
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	err = dir.Sync()
	if errors.Is(err, syscall.EINVAL) { // Some network file systems cannot sync directories.
		err = nil
	}
	return errors.Join(err, dir.Close())
}

// removeStaleTempFiles removes files that interrupted runs left more than an hour ago. It ignores
// errors, because they must not prevent a backup.
func removeStaleTempFiles(dir string) {
	files, _ := filepath.Glob(filepath.Join(dir, tempPattern))
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && time.Since(info.ModTime()) > time.Hour {
			_ = os.Remove(file)
		}
	}
}

func classifyFileError(err error) error {
	switch {
	case err == nil, errors.Is(err, fs.ErrNotExist):
		return err
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: %w", ErrStoreFull, err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: %w", ErrStoreAccessDenied, err)
	}
	return fmt.Errorf("%w: %w", ErrStoreUnavailable, err)
}
