package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// imageWithoutArtifactType omits the optional artifactType field from an image's index entry. Older
// clients, such as skopeo 1.9, drop the field when they copy the index, which changes its digest.
type imageWithoutArtifactType struct{ v1.Image }

func (imageWithoutArtifactType) ArtifactType() (string, error) { return "", nil }

// writeImages writes each binary's image and lists them in images.txt, one REPOSITORY@DIGEST per
// line. It returns the digests by binary name.
func (r release) writeImages(platforms []platform) (map[string]string, error) {
	digests := map[string]string{}
	var list []byte
	for _, binary := range binaries {
		digest, err := r.writeImage(binary.name, binary.user, platforms)
		if err != nil {
			return nil, fmt.Errorf("writing the image of %s: %w", binary.name, err)
		}
		digests[binary.name] = digest
		list = fmt.Appendf(list, "%s/%s@%s\n", r.registry, binary.name, digest)
	}
	return digests, writeFile(filepath.Join(r.outputDir, "images.txt"), list, 0o644)
}

// imagePrefix is the directory of an image that holds the files of the archive, as in the Dockerfile.
const imagePrefix = "usr/local/"

// newLayer returns a layer with the files of a release archive under imagePrefix. It lists
// every directory, because a tool such as umoci would otherwise derive their modes from its umask.
func (r release) newLayer(archivePath string) (v1.Layer, error) {
	archive, err := os.ReadFile(archivePath)
	if err != nil {
		return nil, err
	}
	uncompressed, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	var content bytes.Buffer
	source, target := tar.NewReader(uncompressed), tar.NewWriter(&content)
	isListed := map[string]bool{}
	for header, err := source.Next(); !errors.Is(err, io.EOF); header, err = source.Next() {
		if err != nil {
			return nil, err
		}
		header.Name, header.Format = imagePrefix+header.Name, tar.FormatUnknown // a longer name can need another format
		for _, dir := range listParents(header.Name) {
			if isListed[dir] {
				continue
			}
			isListed[dir] = true
			if err := target.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir + "/", Mode: 0o755, ModTime: r.date}); err != nil {
				return nil, err
			}
		}
		if err := target.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := io.CopyN(target, source, header.Size); err != nil {
			return nil, err
		}
	}
	if err := target.Close(); err != nil {
		return nil, err
	}
	layer := gzipBytes(content.Bytes())
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(layer)), nil }
	return tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer))
}

// listParents returns the directories that lead to a relative path, starting with ".".
func listParents(name string) []string {
	if name == "." {
		return nil
	}
	return append(listParents(path.Dir(name)), path.Dir(name))
}

// writeImage writes a multi-architecture image as an OCI archive and returns its digest. The only
// layer is the binary's release archive, extracted to imagePrefix. The image has no shell and no CA
// bundle, because both binaries trust only explicitly configured CAs.
func (r release) writeImage(name, user string, platforms []platform) (string, error) {
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	for _, p := range platforms {
		layer, err := r.newLayer(r.artifactPath(name, p, "tar.gz"))
		if err != nil {
			return "", err
		}
		image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
			OS: p.os, Architecture: p.arch, Created: v1.Time{Time: r.date},
			RootFS: v1.RootFS{Type: "layers"},
			Config: v1.Config{
				User: user, Entrypoint: []string{"/" + imagePrefix + "bin/" + name},
				Labels: map[string]string{
					"org.opencontainers.image.licenses": "Apache-2.0",
					"org.opencontainers.image.source":   "https://github.com/baokms/baokms",
					"org.opencontainers.image.version":  r.version,
				},
			},
		})
		if err != nil {
			return "", err
		}
		image = mutate.ConfigMediaType(mutate.MediaType(image, types.OCIManifestSchema1), types.OCIConfigJSON)
		history := v1.History{Created: v1.Time{Time: r.date}}
		if image, err = mutate.Append(image, mutate.Addendum{Layer: layer, History: history}); err != nil {
			return "", err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: imageWithoutArtifactType{image}, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: p.os, Architecture: p.arch}},
		})
	}
	digest, err := index.Digest()
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp("", name)
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	ociLayout, err := layout.Write(dir, empty.Index)
	if err != nil {
		return "", err
	}
	// containerd reads the first annotation, and other tools read the second.
	names := map[string]string{
		"io.containerd.image.name":          r.registry + "/" + name + ":" + r.version,
		"org.opencontainers.image.ref.name": r.version,
	}
	if err := ociLayout.AppendIndex(index, layout.WithAnnotations(names)); err != nil {
		return "", err
	}
	content, err := r.tarDirectory("", dir)
	if err != nil {
		return "", err
	}
	return digest.String(), writeFile(filepath.Join(r.outputDir, fmt.Sprintf("%s-%s-image.tar", name, r.version)), content, 0o644)
}
