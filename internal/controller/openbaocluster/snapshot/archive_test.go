package snapshot

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// newArchive builds a snapshot archive from alternating entry names and contents.
func newArchive(t *testing.T, entries ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	writer := tar.NewWriter(zipped)
	for entry := range slices.Chunk(entries, 2) {
		if err := writer.WriteHeader(&tar.Header{Name: entry[0], Size: int64(len(entry[1])), Mode: 0o600}); err != nil {
			t.Fatal(err)
		}
		if _, err := writer.Write([]byte(entry[1])); err != nil {
			t.Fatal(err)
		}
	}
	if err := writer.Close(); err != nil {
		t.Fatal(err)
	}
	if err := zipped.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestVerifyArchive(t *testing.T) {
	hashes := fmt.Sprintf("%x  meta.json\n%x  state.bin\n", sha256.Sum256([]byte("{}")), sha256.Sum256([]byte("data")))
	valid := newArchive(t, "meta.json", "{}", "state.bin", "data", checksumsFile, hashes, sealedChecksumsFile, "x")
	for _, c := range []struct {
		name    string
		content []byte
		want    error
		detail  string
	}{
		{"valid", valid, nil, ""},
		{"proxy error page", []byte("<html>"), errNotArchive, ""},
		{"truncated", valid[:len(valid)/2], errTruncated, ""},
		{"modified entry", newArchive(t, "meta.json", "{}", "state.bin", "date", checksumsFile, hashes, sealedChecksumsFile, "x"),
			errChecksumMismatch, "state.bin"},
		{"missing entry", newArchive(t, "meta.json", "{}", checksumsFile, hashes, sealedChecksumsFile, "x"), errChecksumMismatch, "state.bin"},
		{"extra entry", newArchive(t, "meta.json", "{}", "state.bin", "data", "more", "x",
			checksumsFile, hashes, sealedChecksumsFile, "x"), errUnlistedEntries, "1"},
		{"missing sealed checksums", newArchive(t, "meta.json", "{}", "state.bin", "data", checksumsFile, hashes), errChecksumsMissing, ""},
	} {
		err := verifyArchive(bytes.NewReader(c.content))
		if !errors.Is(err, c.want) || err != nil && !strings.Contains(err.Error(), c.detail) {
			t.Errorf("%s: verifyArchive() = %v, want %v with detail %q", c.name, err, c.want, c.detail)
		}
	}
}
