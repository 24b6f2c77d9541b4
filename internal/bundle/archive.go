package bundle

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

const (
	manifestFile  = "bundle.json"
	formatVersion = 1
	maxBytes      = 16 << 20
)

// ErrInvalid is wrapped by the errors for a damaged or unsupported bundle.
var ErrInvalid = errors.New("not a valid bundle")

// modTime makes archives reproducible. GNU tar warns about the Unix epoch.
var modTime = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// manifest is the content of manifestFile.
type manifest struct {
	FormatVersion int `json:"formatVersion"`
	Bundle
	// Checksums maps each file name to its Checksum.
	Checksums map[string]string `json:"checksums"`
}

// Checksum returns the SHA-256 hash of content in lowercase hexadecimal.
func Checksum(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

// Marshal returns the tar archive. Equal bundles produce equal archives.
func (b *Bundle) Marshal() ([]byte, error) {
	if err := b.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	m := manifest{FormatVersion: formatVersion, Bundle: *b, Checksums: map[string]string{}}
	for _, f := range b.Files {
		m.Checksums[f.Name] = Checksum(f.Content)
	}
	encoded, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range append([]File{{Name: manifestFile, Content: append(encoded, '\n')}}, b.Files...) {
		// File.Mode is safe only together with File.Group, which tar does not apply.
		if err := w.WriteHeader(&tar.Header{Name: f.Name, Mode: 0o600, Size: int64(len(f.Content)), ModTime: modTime}); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.Content); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return archive.Bytes(), nil
}

// ReadFile reads the bundle at path, like Read.
func ReadFile(path string) (*Bundle, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := Read(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

// Read parses an archive of up to 16 MiB and verifies its checksums. The result contains ConfigFile
// and the three EncryptionConfigurations. All errors wrap ErrInvalid.
func Read(r io.Reader) (*Bundle, error) {
	b, err := parseArchive(io.LimitReader(r, maxBytes))
	if err != nil {
		return nil, fmt.Errorf("%w: %w; use an unmodified archive from this release's 'kubectl baokms init'", ErrInvalid, err)
	}
	return b, nil
}

func parseArchive(r io.Reader) (*Bundle, error) {
	entries, err := readEntries(tar.NewReader(r))
	if err != nil {
		return nil, err
	}
	var m manifest
	if json.Unmarshal(entries[manifestFile], &m) != nil {
		return nil, errors.New(manifestFile + " is missing or malformed")
	}
	if m.FormatVersion != formatVersion {
		return nil, fmt.Errorf("format version %d is not supported", m.FormatVersion)
	}
	if err := m.validate(); err != nil {
		return nil, err
	}
	for i, f := range m.Files {
		if Checksum(entries[f.Name]) != m.Checksums[f.Name] {
			return nil, fmt.Errorf("%s is missing or was modified", f.Name)
		}
		m.Files[i].Content = entries[f.Name]
	}
	return &m.Bundle, nil
}

func readEntries(archive *tar.Reader) (map[string][]byte, error) {
	entries := map[string][]byte{}
	remaining := int64(maxBytes) // sparse entries can be larger than the archive
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return entries, nil
		}
		if err != nil {
			return nil, err
		}
		if remaining -= header.Size; remaining < 0 {
			return nil, errors.New("the archive is too large")
		}
		if entries[header.Name], err = io.ReadAll(archive); err != nil {
			return nil, err
		}
	}
}
