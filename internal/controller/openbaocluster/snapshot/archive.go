package snapshot

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
)

var (
	errNotArchive       = errors.New("not a snapshot archive")
	errTruncated        = errors.New("snapshot is truncated")
	errChecksumsMissing = errors.New("snapshot is truncated: checksums are missing")
	errChecksumMismatch = errors.New("checksum mismatch")
	errUnlistedEntries  = errors.New("archive entries have no checksum")
)

// These archive entries hold the checksums of the other entries.
const (
	checksumsFile       = "SHA256SUMS"
	sealedChecksumsFile = "SHA256SUMS.sealed"
)

// verifyArchive reads a snapshot from the start and compares every entry with its checksum.
func verifyArchive(file io.ReadSeeker) error {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	zipped, err := gzip.NewReader(bufio.NewReader(file))
	if err != nil {
		return fmt.Errorf("%w: %w", errNotArchive, err)
	}
	computed, checksums, sealed := map[string]string{}, []byte(nil), false
	for entries := tar.NewReader(zipped); ; {
		entry, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errTruncated, err)
		}
		hash, text := sha256.New(), bytes.Buffer{}
		destination := io.Writer(hash)
		if entry.Name == checksumsFile {
			destination = io.MultiWriter(hash, &text)
		}
		if _, err := io.Copy(destination, entries); err != nil { //nolint:gosec // The Job's limits bound the cost.
			return fmt.Errorf("%w in %s: %w", errTruncated, entry.Name, err)
		}
		switch entry.Name {
		case checksumsFile:
			checksums = text.Bytes()
		case sealedChecksumsFile:
			sealed = entry.Size > 0
		default:
			computed[entry.Name] = fmt.Sprintf("%x", hash.Sum(nil))
		}
	}
	if !sealed || len(checksums) == 0 {
		return errChecksumsMissing
	}
	for line := range strings.Lines(string(checksums)) {
		hash, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		if computed[name] != hash {
			return fmt.Errorf("%w for %s", errChecksumMismatch, name)
		}
		delete(computed, name)
	}
	if len(computed) > 0 {
		return fmt.Errorf("%w (%d found)", errUnlistedEntries, len(computed))
	}
	return nil
}
