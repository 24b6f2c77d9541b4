package evidence

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"runtime"
	"runtime/metrics"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/baokms/baokms/internal/testutil/must"
)

var snapshotMiB = flag.Int("snapshot-mib", 64, "approximate size of the snapshot in BenchmarkScan")

// writeLargeSnapshot returns a snapshot of which half is discarded plaintext in free pages.
func writeLargeSnapshot(b *testing.B) *os.File {
	const batchSize = 256 // about 1 MiB of pages
	store := newBoltStore(b)
	for _, value := range [][]byte{markedSecret(3500), encryptedValue("kms-a", 1, 3500)} {
		for range *snapshotMiB / 2 {
			var changes []change
			for i := range batchSize {
				changes = append(changes, change{fmt.Sprintf("/registry/secrets/a/%d", store.revision+i), value})
			}
			store.put(changes...)
		}
	}
	store.discard(store.revision / 2)
	file, hash := tempFile(b, nil), sha256.New()
	must.Value(0, store.db.View(func(tx *bbolt.Tx) error { _, err := tx.WriteTo(io.MultiWriter(file, hash)); return err }))
	must.Value(file.Write(hash.Sum(nil)))
	must.Value(0, os.Remove(store.db.Path()))
	must.Value(0, store.db.Close())
	return file
}

// BenchmarkScan reports the duration of a warm scan relative to SHA-256 of the same file, and the
// peak heap size, sampled at each progress report.
func BenchmarkScan(b *testing.B) {
	file := writeLargeSnapshot(b)
	start := time.Now()
	b.SetBytes(must.Value(io.CopyBuffer(sha256.New(), io.NewSectionReader(file, 0, math.MaxInt64), make([]byte, 1<<20))))
	baseline := time.Since(start)
	var peak uint64
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	sampleHeap := func(int64, int64) {
		metrics.Read(samples)
		peak = max(peak, samples[0].Value.Uint64())
	}
	runtime.GC()
	runtime.GC() // the second cycle empties bbolt's page pool
	for b.Loop() {
		if e := must.Value(Scan(b.Context(), file, Options{Progress: sampleHeap})); len(e.exposedResidue()) == 0 {
			b.Fatal("the scan found no residual plaintext")
		}
		sampleHeap(0, 0)
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/float64(baseline), "x-sha256")
	b.ReportMetric(float64(peak)/(1<<20), "peak-heap-MiB")
}
