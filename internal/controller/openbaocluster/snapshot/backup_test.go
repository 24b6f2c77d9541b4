package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	clusterA = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"
	clusterB = "bbbbbbbb-bbbb-bbbb-bbbb-bbbbbbbbbbbb"
)

func TestSelectBackup(t *testing.T) {
	a1, a2, a3 := Backup{clusterA, time.Unix(1, 0)}, Backup{clusterA, time.Unix(2, 0)}, Backup{clusterA, time.Unix(3, 0)}
	b := Backup{clusterB, time.Unix(4, 0)}
	older := Selection{ClusterID: clusterA, Snapshot: path.Base(a1.Name()), IgnoreUpTo: a2.Name()}
	for _, c := range []struct {
		name      string
		backups   []Backup
		selection Selection
		want      Backup
		wantErr   error
	}{
		{"empty store", nil, Selection{}, Backup{}, nil},
		{"no choice", []Backup{a1}, Selection{}, Backup{}, ErrBackupsExist},
		{"ignore", []Backup{a1, a2}, Selection{IgnoreUpTo: a2.Name()}, Backup{}, nil},
		{"ignore after a second loss", []Backup{a2, b}, Selection{IgnoreUpTo: a2.Name()}, Backup{}, ErrBackupsExist},
		{"ignore future backups", []Backup{a1}, Selection{IgnoreUpTo: a3.Name()}, Backup{}, ErrBackupsExist},
		{"restore", []Backup{a1, a2}, Selection{ClusterID: clusterA}, a2, nil},
		{"restore from an empty store", nil, Selection{ClusterID: clusterA}, Backup{}, ErrNotFound},
		{"restore an unknown cluster", []Backup{a1}, Selection{ClusterID: clusterB, IgnoreUpTo: a1.Name()}, Backup{}, ErrNotFound},
		{"restore a superseded cluster", []Backup{a1, b}, Selection{ClusterID: clusterA}, Backup{}, ErrBackupsExist},
		{"restore an older backup", []Backup{a1, a2}, older, a1, nil},
		{"restore a deleted backup", []Backup{a2}, older, Backup{}, ErrNotFound},
		{"restore an older backup after a second loss", []Backup{a1, a2, a3}, older, Backup{}, ErrBackupsExist},
	} {
		if got, err := c.selection.selectBackup(c.backups); got != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("%s: selectBackup() = %v, %v; want %v, %v", c.name, got, err, c.want, c.wantErr)
		}
	}
}

// faultyStore writes content instead of a snapshot's data.
type faultyStore struct {
	Store
	content io.Reader
}

func (s faultyStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if !strings.HasSuffix(name, manifestSuffix) {
		r = s.content
	}
	return s.Store.Put(ctx, name, r, size)
}

func TestFailedUploadLeavesNoFiles(t *testing.T) {
	for want, content := range map[error]io.Reader{
		ErrCorrupt:   strings.NewReader("date"),
		ErrStoreFull: io.MultiReader(strings.NewReader("da"), iotest.ErrReader(syscall.ENOSPC)),
	} {
		store := faultyStore{directoryStore(t.TempDir()), content}
		manifest := Manifest{SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte("data")))}
		err := upload(t.Context(), store, Backup{ClusterID: clusterA}, manifest, io.NewSectionReader(strings.NewReader("data"), 0, 4))
		if !errors.Is(err, want) {
			t.Errorf("upload() = %v, want %v", err, want)
		}
		if names, err := store.List(t.Context()); len(names) > 0 || err != nil {
			t.Errorf("List() = %q, %v; want no files", names, err)
		}
	}
}

func TestSnapshotWithoutManifestIsVerifiedButNotPruned(t *testing.T) {
	store, backup := directoryStore(t.TempDir()), Backup{clusterA, time.Unix(1, 0)}
	if err := store.Put(t.Context(), backup.Name(), strings.NewReader("data"), 4); err != nil {
		t.Fatal(err)
	}
	latest := verifiedBackup{Backup: Backup{clusterA, time.Now()}}
	if err := (Retention{Keep: 1}).prune(t.Context(), store, []Backup{backup}, latest); err != nil {
		t.Fatal(err)
	}
	if _, err := Check(t.Context(), store, Selection{ClusterID: clusterA}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Check() = %v, want ErrCorrupt", err)
	}
}

func TestExceededQuotaIsNotReportedAsAccessDenied(t *testing.T) {
	if err := classifyS3Error(minio.ErrorResponse{Code: "QuotaExceeded", StatusCode: http.StatusForbidden}); !errors.Is(err, ErrStoreFull) {
		t.Errorf("classifyS3Error() = %v, want ErrStoreFull", err)
	}
}

func TestLargestReportFitsInTerminationMessage(t *testing.T) {
	message, err := json.Marshal(NewReport(Result{
		File:            Backup{ClusterID: clusterA}.Name(),
		Size:            1 << 40,
		Time:            time.Now(),
		KeyDigests:      slices.Repeat([]string{KeyVersion{}.Digest()}, MaxTrackedKeys),
		KeyLoss:         &KeyLoss{Path: KeyPath(strings.Repeat("m", 255), strings.Repeat("k", 255)), File: Backup{ClusterID: clusterA}.Name()},
		OtherClusterIDs: slices.Repeat([]string{clusterB}, maxOtherClusterIDs),
	}, fmt.Errorf("%w: %s", ErrStoreAccessDenied, strings.Repeat(`"text" `, 1000))))
	if err != nil || len(message) > 4096 {
		t.Errorf("the report has %d bytes (error: %v), want at most 4096", len(message), err)
	}
}
