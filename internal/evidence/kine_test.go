package evidence

import (
	"compress/gzip"
	"database/sql"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
)

// openKineFixture opens a copy of a database created by kine 0.17.8. As with a running k3s, writes
// stay in the WAL while the connection is open. In the fixture, two of three Secrets were rewritten
// with version 2 and the old revisions were compacted.
func openKineFixture(t *testing.T) (path string, db *sql.DB) {
	path = filepath.Join(t.TempDir(), "state #1?.db")
	compressed := must.Value(os.Open("testdata/kine-0.17.8.db.gz"))
	defer func() { _ = compressed.Close() }()
	must.Value(0, os.WriteFile(path, must.Value(io.ReadAll(must.Value(gzip.NewReader(compressed)))), 0o600))
	db = must.Value(sql.Open("sqlite", "file:"+strings.NewReplacer("#", "%23", "?", "%3f").Replace(path)))
	t.Cleanup(func() { _ = db.Close() })
	return path, db
}

func TestScanKine(t *testing.T) {
	path, db := openKineFixture(t)
	file := must.Value(os.Open(path))
	defer func() { _ = file.Close() }()
	initial, err := Scan(t.Context(), file, Options{})
	if want := []KeyUsage{keyUsage("ours", 1, "secrets", 1, 0), keyUsage("ours", 2, "secrets", 2, 0)}; err != nil ||
		initial.Source.Revision != 17 || !reflect.DeepEqual(initial.KeyUsage, want) {
		t.Errorf("unexpected result for the unmodified fixture: %+v, %v", initial, err)
	}
	must.Value(db.Exec(`DELETE FROM kine`))
	old, current := encryptedValue("kms-a", 1, 5000), encryptedValue("kms-a", 2, 9)
	for _, r := range []struct {
		id       int
		name     string
		deleted  bool
		previous int
		value    []byte
		replaced []byte
	}{
		{1, "compact_rev_key", false, 13, []byte{}, nil},
		{2, "/registry/health", false, 0, []byte(`{"health":"true"}`), nil},
		{5, "/registry/secrets/a/stale", false, 0, old, nil},
		// Replaced before the compaction, so the old value is no longer served.
		{12, "/registry/secrets/a/long-ago", false, 3, current, old},
		// Replaced at the compacted revision, so watchers can still receive the old value.
		{13, "/registry/secrets/a/compacted", false, 4, current, old},
		{14, "/registry/secrets/a/rewritten", false, 0, old, nil},
		{15, "/registry/secrets/a/rewritten", false, 14, current, old},
		{16, "/registry/secrets/a/deleted", false, 0, old, nil},
		{17, "/registry/secrets/a/deleted", true, 16, nil, old},
		{18, "gap-18", true, 0, nil, nil},
		{19, "/registry/secrets/a/unrecognized", false, 0, []byte("x"), nil},
		{20, "/registry/kms.baokms.io/kmsrotationplans/plan", false, 0, []byte("{}"), nil},
	} {
		must.Value(db.Exec(`INSERT INTO kine VALUES (?, ?, 0, ?, 0, ?, 0, ?, ?)`, r.id, r.name, r.deleted, r.previous, r.value, r.replaced))
	}
	got, err := Scan(t.Context(), file, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if want := []KeyUsage{keyUsage("kms-a", 1, "secrets", 1, 3), keyUsage("kms-a", 2, "secrets", 3, 0)}; !reflect.DeepEqual(got.KeyUsage, want) {
		t.Errorf("Needs = %+v, want %+v", got.KeyUsage, want)
	}
	wantOthers := []OtherUsage{otherUsage(Identity, "kms.baokms.io/kmsrotationplans", 1, 0), otherUsage(Unknown, "secrets", 1, 0)}
	if !reflect.DeepEqual(got.OtherUsage, wantOthers) {
		t.Errorf("OtherUsage = %+v, want %+v", got.OtherUsage, wantOthers)
	}
	if s := got.Source; s.Revision != 20 || len(s.SHA256) != 64 || !reflect.DeepEqual(s.Plans, []string{"plan"}) {
		t.Errorf("Source = %+v, want revision 20, a hash and one plan", s)
	}
	// After k3s stops, the result is the same and the scan creates no extra files.
	must.Value(0, db.Close())
	again, err := Scan(t.Context(), file, Options{})
	if err != nil || again.Source.SHA256 != got.Source.SHA256 || !reflect.DeepEqual(again.KeyUsage, got.KeyUsage) {
		t.Errorf("the result changed after closing the database: %+v, %v", again, err)
	}
	if entries := must.Value(os.ReadDir(filepath.Dir(path))); len(entries) != 1 {
		t.Errorf("the directory contains %v, want only the database", entries)
	}
}

func TestScanKineRejectsInvalidDatabase(t *testing.T) {
	path, db := openKineFixture(t)
	for i := range 50 {
		must.Value(db.Exec(`INSERT INTO kine (name, deleted, prev_revision, value) VALUES ('/registry/secrets/a/b', 0, ?, ?)`,
			i, encryptedValue("kms-a", 1, 900)))
	}
	must.Value(0, db.Close())
	valid := must.Value(os.ReadFile(path))
	for name, c := range map[string]struct {
		content []byte
		want    string
	}{
		"truncated":     {valid[:len(valid)/2], "-wal"},
		"partial page":  {valid[:len(valid)-1], "truncated"},
		"only a header": {valid[:20], "truncated"},
		"corrupt page":  {append(append(append([]byte{}, valid[:8192]...), make([]byte, 4096)...), valid[12288:]...), "-wal"},
		"no kine table": {must.Value(os.ReadFile(newNonKineDatabase(t))), "no kine table"},
	} {
		if got, err := Scan(t.Context(), tempFile(t, c.content), Options{}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %+v, %v, want %q", name, got, err, c.want)
		}
	}
}

func newNonKineDatabase(t *testing.T) string {
	path, db := openKineFixture(t)
	must.Value(db.Exec(`ALTER TABLE kine RENAME TO other`))
	must.Value(0, db.Close())
	return path
}
