package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/problem"
)

// file is a file in the output directory.
type file struct {
	name string
	mode fs.FileMode
	// purpose is the description in the report, which omits files without one.
	purpose string
	content []byte
}

// directory is the output directory.
type directory struct {
	path string
	// files holds the existing files that match reusedFiles, by relative path.
	files map[string][]byte
}

// reusedFiles are the patterns of the files that a later run reads.
var reusedFiles = []string{
	settingsFile, configFile, planFile, gitignoreFile, clientCAFile, clientCAKeyFile, migrateFromFile, talosConfigFile,
	credentialDir + "/*/*",
}

// readDirectory returns a *FlagError unless path is absent, empty or the output of an earlier run.
func readDirectory(path string) (*directory, error) {
	const fix = "use a new or empty directory, or the output of an earlier run"
	d := &directory{path: path, files: map[string][]byte{}}
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return d, nil
	}
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return nil, newFlagError("dir", "is not an accessible directory", fix)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	for _, pattern := range reusedFiles {
		names, err := fs.Glob(os.DirFS(path), pattern)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if d.files[name], err = os.ReadFile(d.join(name)); err != nil {
				return nil, err
			}
			if err := d.checkContent(name, d.files[name]); err != nil {
				return nil, err
			}
		}
	}
	if len(entries) > 0 && !d.has(settingsFile) && !d.has(configFile) {
		return nil, newFlagError("dir", fmt.Sprintf("is not empty: it contains %q", entries[0].Name()), fix)
	}
	return d, nil
}

func (d *directory) join(name string) string { return filepath.Join(d.path, name) }

func (d *directory) has(name string) bool { return d.files[name] != nil }

// keepExisting returns the content of a file that the user may have edited, or else initial.
func (d *directory) keepExisting(name string, initial []byte) []byte {
	if d.has(name) {
		return d.files[name]
	}
	return initial
}

// writeFiles writes the changed files in order, and returns their report entries. Each write is
// atomic, so an interrupted run can be repeated.
func (d *directory) writeFiles(files []file) (entries []output.File, err error) {
	if err := d.checkWritable(files); err != nil {
		return nil, err
	}
	for _, f := range files {
		existing, err := os.ReadFile(d.join(f.name))
		changed := err != nil || !bytes.Equal(existing, f.content)
		if changed {
			if err := replaceFile(d.join(f.name), f.content, f.mode); err != nil {
				return nil, &problem.Error{
					Summary: d.join(f.name) + " cannot be written", NextStep: "use a writable directory on a disk with free space", Err: err,
				}
			}
		}
		if f.purpose != "" {
			entries = append(entries, output.File{Name: f.name, Changed: changed, Purpose: f.purpose})
		}
	}
	return entries, nil
}

func replaceFile(path string, content []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	temporary, err := os.CreateTemp(filepath.Dir(path), "*.tmp")
	if err != nil {
		return err
	}
	defer os.Remove(temporary.Name())
	_, err = temporary.Write(content)
	if err := errors.Join(err, temporary.Chmod(mode), temporary.Sync(), temporary.Close()); err != nil {
		return err
	}
	return os.Rename(temporary.Name(), path)
}
