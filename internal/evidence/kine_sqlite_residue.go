package evidence

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
)

// freeblockHeaderSize is the size of the link and the length that start a free part of a page.
const freeblockHeaderSize = 4

// sqlitePageUse describes a page whose allocated part is known to hold only kine's rows, their
// index entries or the schema.
type sqlitePageUse struct {
	isOverflow bool
	unused     uint16 // bytes
}

// countSQLiteResidue counts all bytes of the database and its logs that are not part of a row in tx.
// The dbstat and sqlite_dbpage tables show the pages of that transaction even while kine writes.
func (c *counter) countSQLiteResidue(ctx context.Context, tx *sql.Tx, f sqliteFile, progress Progress) error {
	uses, err := readSQLitePageUses(ctx, tx)
	if err != nil {
		return err
	}
	if err := c.countSQLitePages(ctx, tx, f, uses, progress); err != nil {
		return err
	}
	return errors.Join(c.countSQLiteLog(ctx, f.path+"-wal"), c.countSQLiteLog(ctx, f.path+"-journal"))
}

// readSQLitePageUses returns the pages by number. It omits free pages and those of other tables.
func readSQLitePageUses(ctx context.Context, tx *sql.Tx) (map[uint32]sqlitePageUse, error) {
	rows, err := tx.QueryContext(ctx, `
		SELECT pageno, pagetype = 'overflow', unused FROM dbstat
		WHERE name IN (
			SELECT name FROM sqlite_schema WHERE tbl_name IN ('kine', 'sqlite_sequence', 'sqlite_stat1', 'sqlite_stat4')
			UNION SELECT 'sqlite_schema')`)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()
	uses := map[uint32]sqlitePageUse{}
	for rows.Next() {
		var number uint32
		var use sqlitePageUse
		if err := rows.Scan(&number, &use.isOverflow, &use.unused); err != nil {
			return nil, err
		}
		uses[number] = use
	}
	return uses, rows.Err()
}

func (c *counter) countSQLitePages(ctx context.Context, tx *sql.Tx, file io.ReaderAt, uses map[uint32]sqlitePageUse, progress Progress) error {
	rows, err := tx.QueryContext(ctx, `SELECT pgno, data FROM sqlite_dbpage ORDER BY pgno`)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()
	c.markInspected(LocationFreePages)
	const maxPageSize = 1 << 16
	stored, offset := make([]byte, maxPageSize), int64(0)
	for rows.Next() {
		var number uint32
		var page sql.RawBytes
		if err := rows.Scan(&number, &page); err != nil {
			return err
		}
		for _, fragment := range findUnusedSQLiteSpace(page, number, uses) {
			c.addFragment(LocationFreePages, fragment)
		}
		// Until a checkpoint, the file keeps the previous version of a page that is in the WAL.
		n, err := file.ReadAt(stored[:len(page)], offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if !bytes.Equal(stored[:n], page) {
			c.addFragment(LocationFreePages, stored[:n])
		}
		offset += int64(len(page))
		progress.report(offset, 0)
	}
	if err := rows.Err(); err != nil {
		return err
	}
	// The file also keeps its previous length until a checkpoint.
	return c.countSQLiteFragments(ctx, LocationFreePages, io.NewSectionReader(file, offset, math.MaxInt64-offset))
}

func findUnusedSQLiteSpace(page []byte, number uint32, uses map[uint32]sqlitePageUse) [][]byte {
	switch use, isKnown := uses[number]; {
	case !isKnown:
		return [][]byte{page}
	case use.isOverflow:
		return [][]byte{page[max(0, len(page)-int(use.unused)):]}
	case number == 1:
		return findUnusedBTreeSpace(page, sqliteHeaderSize)
	default:
		return findUnusedBTreeSpace(page, 0)
	}
}

// findUnusedBTreeSpace returns the unallocated region and the freeblocks of a SQLite b-tree page
// whose header starts at the given offset. It returns the whole page if the page is malformed.
func findUnusedBTreeSpace(page []byte, header int) [][]byte {
	const (
		leafFlag                                             = 0x08
		freeblockOffset, cellCountOffset, contentStartOffset = 1, 3, 5
		leafHeaderSize, interiorHeaderSize                   = 8, 12
	)
	if len(page) < header+interiorHeaderSize {
		return [][]byte{page}
	}
	read := func(offset int) int { return int(binary.BigEndian.Uint16(page[offset:])) }
	pointers := header + interiorHeaderSize
	if page[header]&leafFlag != 0 {
		pointers = header + leafHeaderSize
	}
	start, end := pointers+2*read(header+cellCountOffset), cmp.Or(read(header+contentStartOffset), 1<<16)
	if start > end || end > len(page) {
		return [][]byte{page}
	}
	unused := [][]byte{trimStaleBTreeMetadata(page[start:end], page[header], len(page))}
	for block := read(header + freeblockOffset); block != 0; block = read(block) {
		if start = block + freeblockHeaderSize; block < end || start > len(page) {
			return [][]byte{page}
		}
		if end = block + read(block+2); start > end || end > len(page) {
			return [][]byte{page}
		}
		unused = append(unused, page[start:end])
	}
	return unused
}

// trimStaleBTreeMetadata removes the bookkeeping that even VACUUM leaves in the unallocated region
// of a page. Otherwise, no database would be free of fragments.
func trimStaleBTreeMetadata(region []byte, pageType byte, pageSize int) []byte {
	const (
		interiorTablePage = 0x05
		// SQLite does not clear a gap that is too small for a freeblock.
		maxGapSize = freeblockHeaderSize - 1
		// An interior table cell is a zero byte, the rest of a page number, and a row ID.
		maxInteriorCellRun = 3 + 5
	)
	// The pointers of moved cells come first. Their first byte is never text.
	for len(region) >= 2 && region[0] < ' ' {
		if pointer := int(binary.BigEndian.Uint16(region)); pointer == 0 || pointer >= pageSize {
			break
		}
		region = region[2:]
	}
	// With secure_delete, a freed cell is zero except for its freeblock header.
	separator, maxRun := make([]byte, freeblockHeaderSize), maxGapSize+freeblockHeaderSize
	if pageType == interiorTablePage {
		separator, maxRun = []byte{0}, maxInteriorCellRun
	}
	for run := range bytes.SplitSeq(region, separator) {
		if countNonZero(run) > maxRun {
			return region
		}
	}
	return nil
}

// countSQLiteLog counts a WAL or rollback journal, if it exists. SQLite reuses these files without
// clearing them, so the part after the last valid entry matters too.
func (c *counter) countSQLiteLog(ctx context.Context, path string) error {
	file, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	c.markInspected(LocationWAL)
	return c.countSQLiteFragments(ctx, LocationWAL, file)
}

func (c *counter) countSQLiteFragments(ctx context.Context, location string, r io.Reader) error {
	chunk := make([]byte, 1<<20)
	for ctx.Err() == nil {
		n, err := r.Read(chunk)
		c.addFragment(location, chunk[:n])
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}
