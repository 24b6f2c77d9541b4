package evidence

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash"
	"hash/maphash"
	"strconv"
)

// kineRowsQuery selects the revisions from newest to oldest in every SQL dialect. It omits old_value
// while the row that it was copied from still exists.
const kineRowsQuery = `
	SELECT id, name, deleted, value, CASE
		WHEN NOT EXISTS (SELECT 1 FROM kine AS replaced WHERE replaced.id = kine.prev_revision AND replaced.name = kine.name)
		THEN old_value END
	FROM kine ORDER BY id DESC`

const kineCompactedQuery = `SELECT coalesce(max(prev_revision), 0) FROM kine WHERE name = 'compact_rev_key'`

// errInvalidKineRow replaces conversion errors, which quote the contents of a damaged row.
var errInvalidKineRow = errors.New("a row has an invalid revision or deletion flag")

// kineRow is one revision of a key. Its slices are valid until the next row is read.
type kineRow struct {
	revision             int64
	deleted              bool
	key, value, oldValue sql.RawBytes
}

// countKineRows counts kine's table and returns a Source with the latest revision and a hash of the
// rows. tx must provide a consistent view.
func (c *counter) countKineRows(ctx context.Context, tx *sql.Tx, progress Progress) (Source, error) {
	var compactedText string
	if err := tx.QueryRowContext(ctx, kineCompactedQuery).Scan(&compactedText); err != nil {
		return Source{}, err
	}
	compacted, err := strconv.ParseInt(compactedText, 10, 64)
	if err != nil {
		return Source{}, errInvalidKineRow
	}
	rows, err := tx.QueryContext(ctx, kineRowsQuery)
	if err != nil {
		return Source{}, err
	}
	defer func() { _ = rows.Close() }()
	c.markInspected(LocationPreviousValues)
	var latest, bytesRead int64
	content, seed, seen := sha256.New(), maphash.MakeSeed(), map[uint64]struct{}{}
	for rows.Next() {
		var row kineRow
		if err := rows.Scan(&row.revision, &row.key, &row.deleted, &row.value, &row.oldValue); err != nil {
			return Source{}, cmp.Or(ctx.Err(), errInvalidKineRow)
		}
		keyHash := maphash.Bytes(seed, row.key)
		_, superseded := seen[keyHash]
		seen[keyHash] = struct{}{}
		c.addKineRow(row, !superseded && !row.deleted, compacted)
		row.writeHash(content)
		latest = max(latest, row.revision)
		bytesRead += int64(len(row.value) + len(row.oldValue))
		progress.report(bytesRead, 0)
	}
	return Source{SHA256: hex.EncodeToString(content.Sum(nil)), Revision: latest}, rows.Err()
}

// addKineRow counts both values of a row. kine serves old_value to watchers from the compacted
// revision onward. In older rows, it is residue.
func (c *counter) addKineRow(row kineRow, live bool, compacted int64) {
	if (live || len(row.value) > 0) && !row.isHealthRecord() {
		c.add(row.key, row.value, live)
	}
	if len(row.oldValue) == 0 {
		return
	}
	if row.revision >= compacted {
		c.add(row.key, row.oldValue, false)
	} else {
		c.addResidual(LocationPreviousValues, row.key, row.oldValue)
	}
}

// isHealthRecord reports whether this is the row that older kine versions create among the API
// server's objects.
func (r kineRow) isHealthRecord() bool {
	return string(r.key) == "/registry/health" && string(r.value) == `{"health":"true"}`
}

func (r kineRow) writeHash(h hash.Hash) {
	_, _ = h.Write(binary.BigEndian.AppendUint64(nil, uint64(r.revision)))
	for _, part := range [][]byte{r.key, r.value, r.oldValue} {
		_, _ = h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		_, _ = h.Write(part)
	}
}
