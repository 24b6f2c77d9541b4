package evidence

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"os"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// A snapshot is a bbolt file, whose size is a multiple of blockSize, followed by its SHA-256 hash.
const (
	hashSize  = sha256.Size
	blockSize = 512
)

var (
	errFileInUse = errors.New("the database is in use by a running etcd; stop this member, take a snapshot with " +
		"'etcdctl snapshot save', or pass the etcd URL")
	errTruncated    = errors.New("the file is truncated; copy it again, or take a new snapshot with 'etcdctl snapshot save'")
	errHashMismatch = errors.New("the snapshot is corrupt: its hash does not match; copy it again, or take a new snapshot")
	errNoKeyBucket  = errors.New("not an etcd snapshot: the key bucket is missing; use a file written by 'etcdctl snapshot save'")
	errReadFault    = errors.New("the snapshot cannot be read")
)

// Progress is called periodically with the number of bytes read and the total size, which is 0 if
// it is unknown. It may be nil.
type Progress func(read, size int64)

func (p Progress) report(read, size int64) {
	if p != nil {
		p(read, size)
	}
}

// Options configures a scan. The zero value is valid.
type Options struct {
	Progress Progress
	// Names collects the names of all live objects in memory.
	Names bool
	// Prefix limits the scan to one API server's --etcd-prefix. Empty matches every prefix that has
	// a single path segment.
	Prefix string
	// OnEnvelope, if set, is called sequentially for each value counted in Evidence.KeyUsage.
	OnEnvelope func(Envelope)
	// OnLiveValue, if set, is called sequentially for each live value in the scope. The resource is
	// spelled as in etcd keys. Both slices are valid only during the call.
	OnLiveValue func(resource, value []byte)
}

// countDatabase counts the values in a snapshot, or in a member's database file, which has no hash.
func (c *counter) countDatabase(ctx context.Context, file *os.File, progress Progress) (Source, error) {
	if err := unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return Source{}, errFileInUse
	}
	source := Source{Kind: SourceEtcdSnapshot}
	err := readMapped(file, func(mapped []byte) error {
		content, storedHash, err := splitSnapshot(mapped)
		if err != nil {
			return err
		}
		if len(storedHash) == 0 {
			source.Kind = SourceEtcdDatabase
			source.Incomplete = "a member's database file has no checksum and can lack the cluster's latest writes"
		}
		// Hash concurrently. The result is always received before the file is unmapped.
		hashResult := make(chan error, 1)
		go func() {
			hashResult <- recoverFaults(func() (err error) { source.SHA256, err = checkHash(ctx, content, storedHash, progress); return err })
		}()
		err = recoverFaults(func() (err error) { source.Revision, err = c.countPages(ctx, content); return err })
		// A hash mismatch takes precedence, because it explains any parse error.
		return cmp.Or(<-hashResult, err)
	})
	return source, err
}

// splitSnapshot returns the database in file and the hash that follows it, if there is one.
func splitSnapshot(file []byte) (content, hash []byte, err error) {
	p, _, err := newBoltReader(file)
	if err != nil {
		return nil, nil, err
	}
	size := len(file) - len(file)%blockSize
	content, hash = file[:size], file[size:]
	if len(hash) != 0 && len(hash) != hashSize || uint64(size)/p.pageSize < p.pageCount {
		return nil, nil, errTruncated
	}
	return content, hash, nil
}

// readMapped calls f with the contents of file, which are valid only during the call.
func readMapped(file *os.File, f func(content []byte) error) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.Size() == 0 {
		return errEmpty
	}
	content, err := unix.Mmap(int(file.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("mapping the file: %w", err)
	}
	defer func() { _ = unix.Munmap(content) }()
	return recoverFaults(func() error { return f(content) })
}

// recoverFaults calls f, which reads a memory-mapped file, and converts a panic into an error. A
// disk error or a concurrent truncation causes such a panic.
func recoverFaults(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v; copy it to another disk, or take a new snapshot", errReadFault, r)
		}
	}()
	return f()
}

// checkHash returns the hash of content in hexadecimal. It must equal expected, unless that is empty.
func checkHash(ctx context.Context, content, expected []byte, progress Progress) (string, error) {
	hash := sha256.New()
	for start, end := 0, 0; start < len(content); start = end {
		if err := ctx.Err(); err != nil {
			return "", err
		}
		end = min(start+16<<20, len(content))
		_, _ = hash.Write(content[start:end])
		progress.report(int64(end), int64(len(content)))
	}
	sum := hash.Sum(nil)
	if len(expected) > 0 && !bytes.Equal(sum, expected) {
		return "", errHashMismatch
	}
	return fmt.Sprintf("%x", sum), nil
}

// countPages counts the revisions and the residue in a database, and returns the latest revision.
func (c *counter) countPages(ctx context.Context, content []byte) (revision int64, err error) {
	p, root, err := newBoltReader(content)
	if err != nil {
		return 0, err
	}
	pages := newPageScanner(c, LocationFreePages, p)
	defer pages.flushFragments()
	p.onPage = pages.markUsed
	buckets, err := p.findBuckets(root, "meta", "key")
	if err != nil {
		return 0, err
	}
	compacted, err := p.readCompactedRevision(buckets["meta"])
	if err != nil {
		return 0, err
	}
	bucketRoot := buckets["key"]
	if bucketRoot == nil {
		return 0, errNoKeyBucket
	}
	if revision, err = c.countRevisions(ctx, p, bucketRoot, compacted); err != nil {
		return 0, err
	}
	if err := pages.scanUnusedPages(ctx); err != nil {
		return 0, err
	}
	return revision, pages.dropCopies(bucketRoot, &copySearch{budget: maxSearchedBytes})
}

// A revision key consists of the main revision, an underscore, the sub-revision and, for a deletion,
// tombstoneMark.
const (
	mainRevisionSize = 8
	revisionKeySize  = 17
	tombstoneMark    = 't'
)

func isRevisionKey(key []byte) bool {
	return (len(key) == revisionKeySize || isTombstone(key)) && key[mainRevisionSize] == '_'
}

func isTombstone(key []byte) bool {
	return len(key) == revisionKeySize+1 && key[revisionKeySize] == tombstoneMark
}

// countRevisions counts all revisions and returns the latest. It iterates from newest to oldest, so
// the first revision seen for a key is its current state.
func (c *counter) countRevisions(ctx context.Context, p boltReader, bucketRoot []byte, compacted int64) (revision int64, err error) {
	revision = max(compacted, 1) // an empty etcd is at revision 1
	seed, seen := maphash.MakeSeed(), map[uint64]struct{}{}
	err = p.walkReverse(bucketRoot, func(_ uint32, revisionKey, message []byte) error {
		if !isRevisionKey(revisionKey) {
			return errors.New("unsupported revision format; the file is corrupt or requires a newer release")
		}
		current := int64(binary.BigEndian.Uint64(revisionKey))
		revision = max(revision, current)
		if len(message) == 0 { // 'etcdutl snapshot restore --bump-revision' adds an empty revision
			return ctx.Err()
		}
		key, value, err := readFieldPair(message, fieldKey, fieldValue)
		if err != nil || len(key) == 0 {
			return errCorruptPage
		}
		h := maphash.Bytes(seed, key)
		_, newer := seen[h]
		if current > compacted { // otherwise the key has no older revisions to track
			seen[h] = struct{}{}
		}
		if !isTombstone(revisionKey) {
			c.add(key, value, !newer)
		}
		return ctx.Err()
	})
	return revision, err
}

// readCompactedRevision returns the revision of the last finished compaction, or 0 if there is
// none.
func (p boltReader) readCompactedRevision(metaBucket []byte) (revision int64, err error) {
	if metaBucket == nil {
		return 0, nil
	}
	err = p.walkReverse(metaBucket, func(_ uint32, key, value []byte) error {
		if string(key) == "finishedCompactRev" && len(value) >= 8 {
			revision = int64(binary.BigEndian.Uint64(value))
		}
		return nil
	})
	return revision, err
}

// Protobuf field numbers of etcd's KeyValue.
const (
	fieldKey   = 1
	fieldValue = 5
	fieldLease = 6
)
