package evidence

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
)

func compressGzip(content []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	must.Value(w.Write(content))
	must.Value(0, w.Close())
	return b.Bytes()
}

func compressZip(files ...[]byte) []byte {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for i, content := range files {
		must.Value(must.Value(w.Create(strconv.Itoa(i))).Write(content))
	}
	must.Value(0, w.Close())
	return b.Bytes()
}

// openPipe returns a pipe that yields content.
func openPipe(t *testing.T, content []byte) *os.File {
	r, w, err := os.Pipe()
	must.Value(0, err)
	t.Cleanup(func() { r.Close() })
	go func() { w.Write(content); w.Close() }()
	return r
}

func buildEncryptedDB() []byte {
	return buildDB([]change{{"/registry/secrets/a/b", encryptedValue("kms-a", 1, 900)}})
}

func TestScanReadsArchivesAndPipes(t *testing.T) {
	snapshot, tmp := appendHash(buildEncryptedDB()), t.TempDir()
	want := must.Value(Scan(t.Context(), tempFile(t, snapshot), Options{}))
	t.Setenv("TMPDIR", tmp)
	for name, content := range map[string][]byte{"plain": snapshot, "gzip": compressGzip(snapshot), "zip": compressZip(snapshot)} {
		for _, file := range []*os.File{tempFile(t, content), openPipe(t, content)} {
			if got, err := Scan(t.Context(), file, Options{}); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s from %s: Scan() = %+v, %v; want %+v", name, file.Name(), got, err, want)
			}
		}
	}
	if got, err := ScanPath(t.Context(), "testdata/kine-0.17.8.db.gz", Options{}); err != nil || got.Source.Kind != SourceKineSQLite {
		t.Errorf("compressed SQLite database: %+v, %v", got.Source, err)
	}
	if files := must.Value(os.ReadDir(tmp)); len(files) > 0 {
		t.Errorf("temporary files remain: %v", files)
	}
}

// A killed process runs no cleanup, so the copy must have no name while it holds data.
func TestSQLiteCopyIsUnlinkedDuringScan(t *testing.T) {
	path, _ := openKineFixture(t)
	want, tmp, calls := mustScanSQLite(t, path), t.TempDir(), 0
	t.Setenv("TMPDIR", tmp)
	assertNoFiles := func(int64, int64) {
		calls++
		must.Value(0, filepath.WalkDir(tmp, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				t.Fatalf("%s would outlive the process", name)
			}
			return err
		}))
	}
	got, err := Scan(t.Context(), openPipe(t, must.Value(os.ReadFile(path))), Options{Progress: assertNoFiles})
	if err != nil || calls == 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("after %d progress calls, Scan() = %+v, %v; want %+v", calls, got, err, want)
	}
}

func TestScanOfStalledPipeCanBeCanceled(t *testing.T) {
	r, w, err := os.Pipe()
	must.Value(0, err)
	defer r.Close()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Scan(ctx, r, Options{}); !errors.Is(err, context.Canceled) {
		t.Errorf("error = %v, want context.Canceled", err)
	}
}

func TestScanLabelsDatabaseFileIncomplete(t *testing.T) {
	e := must.Value(Scan(t.Context(), tempFile(t, buildEncryptedDB()), Options{}))
	if s := e.Scan(); s.Incomplete == "" || s.Source != SourceEtcdDatabase || len(s.Needs) != 1 {
		t.Errorf("unexpected scan: %+v", s)
	}
	if got := summarizeVerdict(e, secretsRule); got != "unknown completeness" {
		t.Errorf("the verdict is %q, want unknown", got)
	}
	if got := summarizeVerdict(e, secretsRule, CheckCompleteness); got != "pass completeness" {
		t.Errorf("the verdict without the check is %q, want pass", got)
	}
}

func TestScanRejectsUnsupportedInput(t *testing.T) {
	snapshot := appendHash(buildEncryptedDB())
	gzipped, zipped := compressGzip(snapshot), compressZip(snapshot)
	var archive bytes.Buffer
	must.Value(0, tar.NewWriter(&archive).WriteHeader(&tar.Header{Name: "snapshot.db"}))
	for name, c := range map[string]struct {
		content []byte
		want    error
	}{
		"empty gzip":     {compressGzip(nil), errEmpty},
		"truncated gzip": {gzipped[:len(gzipped)-4], errCorruptArchive},
		"truncated zip":  {zipped[:len(zipped)/2], errCorruptArchive},
		"two files":      {compressZip(snapshot, snapshot), errZipContents},
		"nested":         {compressGzip(compressZip(gzipped)), errNestedArchive},
		"tar":            {archive.Bytes(), errTar},
		"compressed tar": {compressGzip(archive.Bytes()), errTar},
		"delta":          {[]byte(`[{"etcdEvent":{"kv":{}}}]`), errDelta},
		"zstd":           {[]byte("\x28\xb5\x2f\xfd"), errCompression},
	} {
		for _, file := range []*os.File{tempFile(t, c.content), openPipe(t, c.content)} {
			if _, err := Scan(t.Context(), file, Options{}); !errors.Is(err, c.want) {
				t.Errorf("%s: error = %v, want %v", name, err, c.want)
			}
		}
	}
	if _, err := ScanPath(t.Context(), t.TempDir(), Options{}); !errors.Is(err, errNotDataDirectory) {
		t.Errorf("empty directory: error = %v, want errNotDataDirectory", err)
	}
}

// FuzzFile checks that no file causes a panic, which a scan would report as errReadFault.
func FuzzFile(f *testing.F) {
	db := buildEncryptedDB()
	f.Add(db)
	f.Add(compressGzip(appendHash(db)))
	f.Add(compressZip(db))
	f.Fuzz(func(t *testing.T, content []byte) {
		if _, err := Scan(t.Context(), tempFile(t, content), Options{}); errors.Is(err, errReadFault) {
			t.Error(err)
		}
	})
}
