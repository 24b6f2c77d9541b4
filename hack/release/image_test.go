package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/opencontainers/image-spec/schema"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// assertValidImage checks every JSON document of an image archive against the schemas of the OCI
// image specification, and every blob against its descriptor.
func assertValidImage(t *testing.T, archive string) {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	assertValidDocument(t, dir, ocispec.MediaTypeLayoutHeader, readFile(t, dir, ocispec.ImageLayoutFile))
	assertValidDocument(t, dir, ocispec.MediaTypeImageIndex, readFile(t, dir, ocispec.ImageIndexFile))
}

// assertValidDocument checks a document of the image layout in dir, and the blobs that it references.
func assertValidDocument(t *testing.T, dir, mediaType string, content []byte) {
	t.Helper()
	if err := schema.Validator(mediaType).Validate(bytes.NewReader(content)); err != nil {
		t.Errorf("invalid %s: %v\n%s", mediaType, err, content)
	}
	var document struct {
		Config            ocispec.Descriptor
		Manifests, Layers []ocispec.Descriptor
	}
	if err := json.Unmarshal(content, &document); err != nil {
		t.Fatal(err)
	}
	for _, manifest := range document.Manifests {
		assertValidDocument(t, dir, manifest.MediaType, readBlob(t, dir, manifest))
	}
	if mediaType == ocispec.MediaTypeImageManifest {
		assertValidDocument(t, dir, document.Config.MediaType, readBlob(t, dir, document.Config))
	}
	for _, layer := range document.Layers {
		readBlob(t, dir, layer)
		if layer.MediaType != ocispec.MediaTypeImageLayerGzip {
			t.Errorf("a layer has the media type %s, want %s", layer.MediaType, ocispec.MediaTypeImageLayerGzip)
		}
	}
}

// readBlob returns the content of a blob, which must match its descriptor.
func readBlob(t *testing.T, dir string, d ocispec.Descriptor) []byte {
	t.Helper()
	content := readFile(t, dir, ocispec.ImageBlobsDir, d.Digest.Algorithm().String(), d.Digest.Encoded())
	if digest := d.Digest.Algorithm().FromBytes(content); digest != d.Digest || int64(len(content)) != d.Size {
		t.Errorf("a blob has the digest %s and %d bytes, want %s and %d", digest, len(content), d.Digest, d.Size)
	}
	return content
}

func readFile(t *testing.T, pathElements ...string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(pathElements...))
	if err != nil {
		t.Fatal(err)
	}
	return content
}
