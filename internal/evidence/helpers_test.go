package evidence

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/testutil/must"
)

func appendField(b []byte, n protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), v)
}

// encryptedValue returns the stored form of an object of size bytes that bao-kms-provider
// encrypted.
func encryptedValue(provider string, version, size int) []byte {
	message := appendField(appendField(nil, 1, bytes.Repeat([]byte{7}, size)), 2, fmt.Appendf(nil, "key-%d", version))
	message = appendField(message, 3, fmt.Appendf(nil, "vault:v%d:x", version))
	message = appendField(message, 4, appendField(appendField(nil, 1, []byte("transit-key-version.kms.openbao.org")),
		2, fmt.Appendf(nil, "%d", version)))
	return append([]byte("k8s:enc:kms:v2:"+provider+":"), message...)
}

// keyUsage returns the expected count for values created by encryptedValue.
func keyUsage(provider string, version int32, resource string, live, retained int64) KeyUsage {
	hash := sha256.Sum256(fmt.Appendf(nil, "key-%d", version))
	return KeyUsage{ScanNeed: retirement.ScanNeed{
		ProviderName: provider, KeyIDHash: base64.RawURLEncoding.EncodeToString(hash[:]),
		TransitVersion: version, Resource: resource, Live: live, Retained: retained,
	}}
}

func otherUsage(encryption, resource string, live, retained int64) OtherUsage {
	return OtherUsage{Encryption: encryption, Resource: resource, Live: live, Retained: retained}
}

// change is one revision of an object.
type change struct {
	key   string
	value []byte // nil for a deletion
}

// revisionBump is the empty revision that 'etcdutl snapshot restore --bump-revision' adds.
var revisionBump = change{}

// pageSize is smaller than etcd's to produce deeper trees.
const pageSize = 1024

// buildDB returns the etcd database that results from changes.
func buildDB(changes []change) []byte { return buildCompactedDB(changes, 0) }

// buildCompactedDB is like buildDB, but drops the superseded revisions and tombstones up to
// revision. The first change is revision 2.
func buildCompactedDB(changes []change, revision int) []byte {
	dir := must.Value(os.MkdirTemp("", "evidence-"))
	defer func() { _ = os.RemoveAll(dir) }()
	db := must.Value(bbolt.Open(filepath.Join(dir, "db"), 0o600, &bbolt.Options{NoSync: true, PageSize: pageSize}))
	defer func() { _ = db.Close() }()
	must.Value(0, db.Update(func(tx *bbolt.Tx) error {
		bucket := must.Value(tx.CreateBucket([]byte("key")))
		for i, c := range changes {
			superseded := slices.ContainsFunc(changes[i+1:max(i+1, revision-1)], func(later change) bool { return later.key == c.key })
			if i+2 <= revision && (superseded || c.value == nil) {
				continue
			}
			if err := putRevision(bucket, i+2, c); err != nil {
				return err
			}
		}
		if revision == 0 {
			return nil
		}
		return must.Value(tx.CreateBucket([]byte("meta"))).Put([]byte("finishedCompactRev"),
			append(binary.BigEndian.AppendUint64(nil, uint64(revision)), "_\x00\x00\x00\x00\x00\x00\x00\x00"...))
	}))
	var content bytes.Buffer
	must.Value(0, db.View(func(tx *bbolt.Tx) error { _, err := tx.WriteTo(&content); return err }))
	return content.Bytes()
}

func putRevision(bucket *bbolt.Bucket, revision int, c change) error {
	k := append(binary.BigEndian.AppendUint64(nil, uint64(revision)), '_')
	k = binary.BigEndian.AppendUint64(k, 0)
	message := appendField(nil, fieldKey, []byte(c.key))
	if c.key == revisionBump.key {
		return bucket.Put(k, nil)
	}
	if c.value == nil {
		return bucket.Put(append(k, 't'), message)
	}
	message = protowire.AppendVarint(protowire.AppendTag(message, 3, protowire.VarintType), uint64(revision))
	return bucket.Put(k, appendField(message, fieldValue, c.value))
}

// appendHash turns a database into a snapshot by appending its SHA-256 hash.
func appendHash(content []byte) []byte {
	hash := sha256.Sum256(content)
	return append(bytes.Clone(content), hash[:]...)
}

// tempFile returns an open temporary file that contains content.
func tempFile(t testing.TB, content []byte) *os.File {
	file := must.Value(os.CreateTemp(t.TempDir(), ""))
	t.Cleanup(func() { _ = file.Close() })
	must.Value(io.Copy(file, bytes.NewReader(content)))
	return file
}
