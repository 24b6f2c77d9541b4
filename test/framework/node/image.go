package node

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
)

// Image describes a container image that contains only binaries from the host.
type Image struct {
	// Names are the image references, such as "localhost/pause:1".
	Names []string
	// Binaries are host paths of static binaries. They are installed in /usr/local/bin under their
	// base names.
	Binaries []string
	// Entrypoint is the default command.
	Entrypoint []string
	// User is a numeric UID or UID:GID. Empty means root.
	User string
}

// writeArchive writes the image in `docker save` format: one layer, a configuration that references
// the layer's digest, and a manifest.
func (i Image) writeArchive(w io.Writer) error {
	layer, err := os.CreateTemp("", "layer")
	if err != nil {
		return err
	}
	defer func() { _ = layer.Close(); _ = os.Remove(layer.Name()) }()
	hash := sha256.New()
	if err := i.writeLayer(io.MultiWriter(layer, hash)); err != nil {
		return err
	}
	size, err := layer.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	if _, err := layer.Seek(0, io.SeekStart); err != nil {
		return err
	}
	config, err := json.Marshal(map[string]any{
		"architecture": runtime.GOARCH, "os": "linux",
		"config": map[string]any{"Entrypoint": i.Entrypoint, "User": i.User, "Env": []string{"PATH=/usr/local/bin"}},
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", hash.Sum(nil))}},
	})
	if err != nil {
		return err
	}
	manifest, err := json.Marshal([]map[string]any{{"Config": "config.json", "RepoTags": i.Names, "Layers": []string{"layer.tar"}}})
	if err != nil {
		return err
	}
	archive := tar.NewWriter(w)
	for _, file := range []struct {
		name    string
		size    int64
		content io.Reader
	}{
		{"manifest.json", int64(len(manifest)), strings.NewReader(string(manifest))},
		{"config.json", int64(len(config)), strings.NewReader(string(config))},
		{"layer.tar", size, layer},
	} {
		if err := archive.WriteHeader(&tar.Header{Name: file.name, Mode: 0o644, Size: file.size}); err != nil {
			return err
		}
		if _, err := io.Copy(archive, file.content); err != nil {
			return err
		}
	}
	return archive.Close()
}

// writeLayer writes the layer as a tar archive. Paths that resolve to the same binary become hard
// links.
func (i Image) writeLayer(w io.Writer) error {
	archive := tar.NewWriter(w)
	if err := archive.WriteHeader(&tar.Header{Name: "tmp/", Typeflag: tar.TypeDir, Mode: 0o1777}); err != nil {
		return err
	}
	nameBySource := map[string]string{}
	for _, binary := range i.Binaries {
		name := path.Join("usr/local/bin", filepath.Base(binary))
		source, err := filepath.EvalSymlinks(binary)
		if err != nil {
			return err
		}
		if to, ok := nameBySource[source]; ok {
			if err := archive.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeLink, Linkname: to, Mode: 0o755}); err != nil {
				return err
			}
			continue
		}
		nameBySource[source] = name
		if err := addFile(archive, name, source); err != nil {
			return err
		}
	}
	return archive.Close()
}

func addFile(archive *tar.Writer, name, source string) error {
	file, err := os.Open(source)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: info.Size()}); err != nil {
		return err
	}
	_, err = io.Copy(archive, file)
	return err
}
