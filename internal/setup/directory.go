package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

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
	files      map[string][]byte
	hasBundles bool
	// written holds the names of the files that this run has changed.
	written []string
}

// reusedFiles are the patterns of the files that a later run reads.
var reusedFiles = []string{
	settingsFile, configFile, planFile, gitignoreFile, caFile, clientCAFile, clientCAKeyFile, migrateFromFile, talosConfigFile,
	issuerFile, intentFile, newClientCAFile, credentialDir + "/*/*",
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
	d.hasBundles = slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == ".tar" })
	// A first run that was interrupted before it recorded its intent leaves only that file's directory.
	isInterrupted := d.has(intentFile) || len(d.files) == 0 && len(entries) == 1 && entries[0].Name() == filepath.Dir(intentFile)
	if len(entries) > 0 && !d.has(settingsFile) && !d.has(configFile) && !isInterrupted {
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

// isNew reports whether the directory has at most the inputs of a first run.
func (d *directory) isNew() bool {
	var settings map[string]any
	_ = yaml.Unmarshal(d.files[settingsFile], &settings) // loadSettings reports invalid YAML
	return settings[recordedKey] == nil && !d.has(configFile) && !d.has(intentFile) && !d.hasBundles
}

// writeFiles writes the changed files in order. Each write is atomic and durable, so an interrupted
// run can be repeated.
func (d *directory) writeFiles(ctx context.Context, files []file) error {
	if err := d.checkWritable(files); err != nil {
		return err
	}
	for _, f := range files {
		if err := checkInterrupted(ctx); err != nil {
			return err
		}
		if err := d.writeFile(f); err != nil {
			return err
		}
	}
	return checkInterrupted(ctx)
}

func checkInterrupted(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return &problem.Error{Summary: "init was interrupted", NextStep: "run the same command again to continue", Err: err}
	}
	return nil
}

func (d *directory) writeFile(f file) error {
	if existing, err := os.ReadFile(d.join(f.name)); err == nil && bytes.Equal(existing, f.content) {
		return nil
	}
	if err := replaceFile(d.join(f.name), f.content, f.mode); err != nil {
		return &problem.Error{
			Summary: d.join(f.name) + " cannot be written", NextStep: "use a writable directory on a disk with free space", Err: err,
		}
	}
	d.written = append(d.written, f.name)
	return nil
}

// describeFiles returns the report entries of files.
func (d *directory) describeFiles(files []file) (entries []output.File) {
	for _, f := range files {
		if f.purpose != "" {
			entries = append(entries, output.File{Name: f.name, Changed: slices.Contains(d.written, f.name), Purpose: f.purpose})
		}
	}
	return entries
}

// removeNodes deletes the bundles and credentials of the entries that are node names.
func (d *directory) removeNodes(entries []string) error {
	for _, node := range entries {
		if !nameSyntax.MatchString(node) {
			continue
		}
		if err := errors.Join(os.RemoveAll(d.join(node+".tar")), os.RemoveAll(d.join(credentialFile(node, "")))); err != nil {
			return err
		}
	}
	return nil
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
	if err := os.Rename(temporary.Name(), path); err != nil {
		return err
	}
	parent, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(parent.Sync(), parent.Close())
}
