package evidence

import (
	"bytes"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
)

const kineMarker = "MARKER"

func kinePlaintext(size int) []byte {
	return []byte("k8s\x00\x0a\x0c\x0a\x02v1\x12\x06Secret" + strings.Repeat(kineMarker, size/len(kineMarker)))
}

func insertKineSecret(db *sql.DB, revision int, value []byte) {
	must.Value(db.Exec(`INSERT INTO kine VALUES (?, ?, 1, 0, 0, 0, 0, ?, NULL)`, revision, fmt.Sprint("/registry/secrets/a/", revision), value))
}

func mustScanSQLite(t *testing.T, path string) Evidence {
	t.Helper()
	// Closing the file early would release the locks of the test's own connection.
	file := must.Value(os.Open(path))
	t.Cleanup(func() { _ = file.Close() })
	result, err := Scan(t.Context(), file, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func countUnattributedBytes(e Evidence) (total int) {
	for _, location := range e.Residue.Locations {
		total += int(location.UnattributedBytes)
	}
	return total
}

func TestSQLiteScanFindsWALThroughSymlink(t *testing.T) {
	path, db := openKineFixture(t)
	insertKineSecret(db, 100, encryptedValue("kms-a", 1, 9))
	link := filepath.Join(t.TempDir(), "link")
	must.Value(0, os.Symlink(path, link))
	if got := mustScanSQLite(t, link).Source.Revision; got != 100 {
		t.Errorf("revision = %d, want 100 from the WAL", got)
	}
}

func TestSQLiteFileCopyIsIncomplete(t *testing.T) {
	path, db := openKineFixture(t)
	insertKineSecret(db, 100, encryptedValue("kms-a", 1, 9))
	copied := tempFile(t, must.Value(os.ReadFile(path))).Name()
	if got := mustScanSQLite(t, copied).Scan(); got.Revision != 17 || got.Incomplete == "" {
		t.Errorf("without the WAL: got %+v, want an incomplete scan at revision 17", got)
	}
	must.Value(0, os.WriteFile(copied+"-wal", must.Value(os.ReadFile(path + "-wal"))[:5000], 0o600))
	if got := mustScanSQLite(t, copied).Scan(); got.Revision != 17 || got.Incomplete == "" {
		t.Errorf("with a truncated WAL: got %+v, want an incomplete scan at revision 17", got)
	}
}

func TestKinePreviousValueIsResidue(t *testing.T) {
	path, db := openKineFixture(t)
	must.Value(db.Exec(`UPDATE kine SET old_value = ? WHERE name = '/registry/secrets/a/left'`, kinePlaintext(60)))
	want := ResidualValues{Location: LocationPreviousValues, Resource: "secrets", Encryption: Identity, Count: 1}
	if got := mustScanSQLite(t, path).Residue.Values; !slices.Contains(got, want) {
		t.Errorf("residue = %+v, want it to contain %+v", got, want)
	}
}

// Every marker in the files is outside kine's rows, so the scan must account for all of its bytes.
func TestSQLiteResidueCoversRawSearch(t *testing.T) {
	const remove, checkpoint = `DELETE FROM kine WHERE id >= 100 AND id % 2 = 0;`, `PRAGMA wal_checkpoint(TRUNCATE);`
	for name, c := range map[string]struct {
		size       int
		statements string
	}{
		"freeblocks":        {300, remove + checkpoint},
		"free pages":        {20000, remove + checkpoint},
		"WAL":               {20000, `PRAGMA secure_delete = ON;` + remove},
		"superseded pages":  {20000, checkpoint + `PRAGMA secure_delete = ON;` + remove},
		"unfinished vacuum": {20000, checkpoint + remove + `VACUUM;`},
		"other table":       {20000, `CREATE TABLE saved AS SELECT * FROM kine;` + remove + `VACUUM;` + checkpoint},
		"rollback journal":  {20000, `PRAGMA journal_mode = PERSIST; PRAGMA secure_delete = ON;` + remove},
	} {
		t.Run(name, func(t *testing.T) {
			path, db := openKineFixture(t)
			must.Value(db.Exec(`PRAGMA synchronous = OFF`))
			for revision := 100; revision < 140; revision += 2 {
				insertKineSecret(db, revision, kinePlaintext(c.size))
				insertKineSecret(db, revision+1, encryptedValue("kms-a", 1, 300))
			}
			must.Value(db.Exec(c.statements))
			got, markerBytes := mustScanSQLite(t, path), 0
			for _, suffix := range []string{"", "-wal", "-journal"} {
				content, _ := os.ReadFile(path + suffix)
				markerBytes += bytes.Count(content, []byte(kineMarker)) * len(kineMarker)
			}
			hasPlaintext := slices.ContainsFunc(got.Residue.Values, func(v ResidualValues) bool {
				return v.Resource == "secrets" && v.Encryption == Identity
			})
			if markerBytes == 0 || countUnattributedBytes(got) < markerBytes || !hasPlaintext {
				t.Errorf("the files contain %d bytes of markers, but the residue is %+v", markerBytes, got.Residue)
			}
		})
	}
}

func TestVacuumedSQLiteBackupIsCompleteAndHasNoFragments(t *testing.T) {
	for _, rows := range []int{0, 100, 700, 15000} {
		_, db := openKineFixture(t)
		must.Value(db.Exec(`
			WITH RECURSIVE n(i) AS (SELECT 100 UNION ALL SELECT i + 1 FROM n WHERE i < 100 + ?)
			INSERT INTO kine SELECT i, printf('/registry/secrets/%d/%.*c', i * i % 977, i % 90, 'x'), 1, 0, 0, i, 0,
				printf('k8s:enc:aescbc:v1:%.*c', iif(i % 20, i % 300, i * i % 9000), 'x'), NULL FROM n`, rows))
		backup := filepath.Join(t.TempDir(), "backup.db")
		must.Value(db.Exec(`PRAGMA secure_delete = ON`))
		must.Value(db.Exec(`VACUUM INTO ?`, backup))
		if got := mustScanSQLite(t, backup); got.Source.Incomplete != "" || countUnattributedBytes(got) > 0 {
			t.Errorf("%d rows: got %+v and %+v", rows, got.Source, got.Residue)
		}
	}
}

func TestSQLiteStatisticsAreNotFragments(t *testing.T) {
	_, db := openKineFixture(t)
	backup := filepath.Join(t.TempDir(), "backup.db")
	must.Value(db.Exec(`PRAGMA secure_delete = ON; ANALYZE`))
	must.Value(db.Exec(`VACUUM INTO ?`, backup))
	if got := countUnattributedBytes(mustScanSQLite(t, backup)); got > 0 {
		t.Errorf("the backup has %d unattributed bytes", got)
	}
}

// Older SQLite versions leave freeblock headers in the index pages of most vacuumed databases.
func TestStaleFreeblockHeadersAreNotFragments(t *testing.T) {
	const leafIndexPage, header, zeros = 0x0a, "\x0f\xbb\x00\x60", "\x00\x00\x00\x00\x00\x00"
	for region, want := range map[string]bool{
		zeros + header + zeros:                       false,
		"\x01\x20" + zeros + header + zeros + header: false,
		"\x35\x04" + header + zeros:                  false,
		zeros + header + kineMarker + zeros:          true,
		zeros + strings.Repeat("a\x00", 8):           true,
	} {
		if got := trimStaleBTreeMetadata([]byte(region), leafIndexPage, 4096) != nil; got != want {
			t.Errorf("%q is a fragment: %t, want %t", region, got, want)
		}
	}
}

func TestSQLiteResidueIsIdentifiedByKind(t *testing.T) {
	const configMap = "k8s\x00\x0a\x0f\x0a\x02v1\x12\x09ConfigMap"
	for value, want := range map[string][]string{
		configMap + "type: Opaque" + protobufTrailer:                  {"configmaps"},
		configMap + "grep k8s:enc:aescbc:v1":                          {"configmaps"},
		"k8s\x00\x0a\x0a\x0a\x02v1\x12\x04Node":                       {"minions"},
		"k8s\x00\x0a\x15\x0a\x07apps/v1\x12\x0aDeployment":            {"deployments"},
		`{"kind":"Secret","apiVersion":"v1","metadata":{"name":"a"}}`: {"secrets"},
		"\x1a\x06Opaque\x28\x01" + protobufTrailer:                    {"secrets"},
		"k8s:enc:aescbc:v1:key1:x":                                    {""},
		"k8s\x00\x0a\x0f\x0a\x02v1\x12\x09Endpoints":                  nil,
		"k8s\x00\x0a\x0c\x0a\x02v1\x12\x06" + kineMarker:              nil,
	} {
		path, db := openKineFixture(t)
		insertKineSecret(db, 100, []byte(value))
		must.Value(db.Exec(`DELETE FROM kine WHERE id = 100`))
		var got []string
		for _, residue := range mustScanSQLite(t, path).Residue.Values {
			if residue.Location == LocationWAL {
				got = append(got, residue.Resource)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: identified %q, want %q", value, got, want)
		}
	}
}

func TestSQLiteScanRejectsDamagedRowsAndShadowedTables(t *testing.T) {
	for _, statement := range []string{
		`UPDATE kine SET deleted = '` + kineMarker + `'`,
		`UPDATE kine SET prev_revision = '` + kineMarker + `' WHERE name = 'compact_rev_key'`,
		`CREATE TABLE DBSTAT (name, pageno, pagetype, unused)`,
		`CREATE VIEW pragma_quick_check AS SELECT 'ok' AS quick_check`,
	} {
		path, db := openKineFixture(t)
		must.Value(db.Exec(statement))
		must.Value(0, db.Close())
		if _, err := ScanPath(t.Context(), path, Options{}); err == nil || strings.Contains(err.Error(), kineMarker) {
			t.Errorf("%s: got %v, want an error that quotes no stored data", statement, err)
		}
	}
}

func FuzzSQLiteBTreePage(f *testing.F) {
	f.Add([]byte("\x0d\x00\x10\x00\x01\x00\x0e\x00\x00\x0e....ce\x00\x00\x00\x08free"))
	f.Add([]byte("\x0d\x00\x0c\x00\x00\x00\x0c\x00....\x00\x0c\x00\x04")) // a freeblock that links to itself
	f.Fuzz(func(t *testing.T, page []byte) {
		if unused := slices.Concat(findUnusedBTreeSpace(slices.Clip(page), 0)...); len(unused) > len(page) {
			t.Errorf("found %d unused bytes in a page of %d bytes", len(unused), len(page))
		}
	})
}
