package backup

import (
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
)

func expectLoss(t *testing.T, report snapshot.Report, want *snapshot.KeyLoss) {
	t.Helper()
	if got := report.KeyLoss; (got == nil) != (want == nil) || got != nil && *got != *want {
		t.Errorf("%s reported the loss %+v, want %+v", report.File, got, want)
	}
}

// No command names the key, and only the store connects one snapshot with the next.
func TestReplacedKeyNeverDisplacesItsBackup(t *testing.T) {
	t.Parallel()
	s, bao := newDirectoryStore(t), startServer(t)
	keyPath := bao.Mount() + "/keys/second"
	must.Succeed(t, bao.CreateKey(t.Context(), "second", nil))
	created := time.Now().Unix()
	good := s.expectSuccess(t, bao.snapshotArgs()...)
	expectLoss(t, good, nil)
	check, loss := []string{"check-backups", "--openbao-cluster-id", path.Dir(good.File)}, &snapshot.KeyLoss{Path: keyPath, Version: 1, File: good.File}

	must.Succeed(t, bao.DeleteKey(t.Context(), "second"))
	expectLoss(t, s.expectSuccess(t, bao.snapshotArgs()...), loss)
	s.expectError(t, snapshot.ErrDiverged, check...)

	poll.Until(t, "another creation time", func() bool { return time.Now().Unix() > created })
	must.Succeed(t, bao.CreateKey(t.Context(), "second", nil))
	replaced := s.expectSuccess(t, bao.snapshotArgs("--accept-key-loss", bao.Mount()+"/keys/unrelated")...)
	expectLoss(t, replaced, loss)
	s.expectSnapshots(t, good, replaced)
	if report := s.expectError(t, snapshot.ErrDiverged, check...); !strings.Contains(report.Error, good.File) {
		t.Errorf("report = %+v, want it to name %s", report, good.File)
	}
	s.expectError(t, snapshot.ErrDiverged, "prepare-drill", "--openbao-cluster-id", path.Dir(good.File), "--work-dir", t.TempDir())
	s.expectSuccess(t, slices.Concat(check, []string{"--snapshot", path.Base(good.File), "--ignore-up-to", replaced.File})...)

	// The acceptance outlives the snapshot that recorded it, but does not cover the next loss.
	expectLoss(t, s.expectSuccess(t, bao.snapshotArgs("--accept-key-loss", keyPath)...), nil)
	s.expectSuccess(t, bao.snapshotArgs()...)
	latest := s.expectSuccess(t, bao.snapshotArgs()...)
	expectLoss(t, latest, nil)
	s.expectSuccess(t, check...)
	must.Succeed(t, bao.DeleteKey(t.Context(), "second"))
	loss.File = latest.File
	expectLoss(t, s.expectSuccess(t, bao.snapshotArgs()...), loss)
}

func TestRetiredVersionsAndOtherKeyTypesAreNotLost(t *testing.T) {
	t.Parallel()
	s, bao := newDirectoryStore(t), startServer(t)
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, bao.Mount()+"/keys/signing", map[string]any{"type": "ed25519"}, nil))
	s.expectSuccess(t, bao.snapshotArgs()...)
	_, err := bao.Rotate(t.Context(), bao.Key())
	must.Succeed(t, err)
	minimums := map[string]any{"min_decryption_version": 2, "min_encryption_version": 2}
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, bao.Mount()+"/keys/"+bao.Key()+"/config", minimums, nil))
	latest := s.expectSuccess(t, bao.snapshotArgs()...)
	expectLoss(t, latest, nil)
	if len(latest.KeyDigests) != 2 {
		t.Errorf("report = %+v, want the digests of two keys", latest)
	}
	s.expectSuccess(t, "check-backups", "--openbao-cluster-id", path.Dir(latest.File))
}

// makeUnreadable puts a directory in place of a manifest, which resembles an object in an archive storage class.
func makeUnreadable(t *testing.T, s store, backup snapshot.Report) {
	t.Helper()
	manifest := filepath.Join(s.flags[1], backup.File+".json")
	must.Succeed(t, os.Remove(manifest))
	must.Succeed(t, os.Mkdir(manifest, 0o700))
}

func TestUnreadableOldBackupDoesNotBlockRestore(t *testing.T) {
	t.Parallel()
	s, bao := newDirectoryStore(t), startServer(t)
	old, latest := s.expectSuccess(t, bao.snapshotArgs()...), s.expectSuccess(t, bao.snapshotArgs("--keep=2")...)
	makeUnreadable(t, s, old)
	if selected := s.expectSuccess(t, "check-backups", "--openbao-cluster-id", path.Dir(latest.File)); selected.File != latest.File {
		t.Errorf("a restore selects %s, want %s", selected.File, latest.File)
	}
}

func TestLossIsReportedAlthoughItsBackupIsUnreadable(t *testing.T) {
	t.Parallel()
	s, bao := newDirectoryStore(t), startServer(t)
	good := s.expectSuccess(t, bao.snapshotArgs()...)
	must.Succeed(t, bao.DeleteKey(t.Context(), bao.Key()))
	s.expectSuccess(t, bao.snapshotArgs()...)
	makeUnreadable(t, s, good)
	s.expectError(t, snapshot.ErrDiverged, "check-backups", "--openbao-cluster-id", path.Dir(good.File))
	expectLoss(t, s.run(t, bao.snapshotArgs()...), &snapshot.KeyLoss{Path: bao.Mount() + "/keys/" + bao.Key(), Version: 1, File: good.File})
}

// The new cluster was initialized without spec.snapshots, so nothing has looked for existing backups.
func TestFirstSnapshotIsComparedWithTheLastClusterInTheStore(t *testing.T) {
	t.Parallel()
	lost := startServer(t)
	created := time.Now().Unix()
	poll.Until(t, "another creation time", func() bool { return time.Now().Unix() > created })
	replacement, keyPath := startServer(t), lost.Mount()+"/keys/"+lost.Key()

	s := newDirectoryStore(t)
	good := s.expectSuccess(t, lost.snapshotArgs()...)
	for range 3 {
		expectLoss(t, s.expectSuccess(t, replacement.snapshotArgs()...), &snapshot.KeyLoss{Path: keyPath, Version: 1, File: good.File})
	}
	expectLoss(t, s.expectSuccess(t, replacement.snapshotArgs("--accept-key-loss", keyPath)...), nil)
	s.expectSuccess(t, lost.snapshotArgs()...)
	expectLoss(t, s.expectSuccess(t, replacement.snapshotArgs()...), nil)

	s = newDirectoryStore(t)
	ignored := s.expectSuccess(t, lost.snapshotArgs()...)
	expectLoss(t, s.expectSuccess(t, replacement.snapshotArgs("--ignore-up-to", ignored.File)...), nil)
}

func TestSoftDeletedKeyInNamespaceIsLostUntilItIsRestored(t *testing.T) {
	t.Parallel()
	s, bao := newDirectoryStore(t), startServer(t)
	const keyPath = "team/transit/keys/a"
	args := bao.snapshotArgs("--transit-key-path", keyPath)
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, "sys/namespaces/team", nil, nil))
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, "team/sys/mounts/transit", map[string]any{"type": "transit"}, nil))
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, keyPath, nil, nil))
	good := s.expectSuccess(t, args...)
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodDelete, keyPath+"/soft-delete", nil, nil))
	expectLoss(t, s.expectSuccess(t, args...), &snapshot.KeyLoss{Path: keyPath, Version: 1, File: good.File})
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, keyPath+"/soft-delete-restore", nil, nil))
	expectLoss(t, s.expectSuccess(t, args...), nil)
}

func TestSnapshotWaitsForOpenBao(t *testing.T) {
	t.Parallel()
	s, bao := newDirectoryStore(t), startServer(t)
	must.Succeed(t, bao.Stop())
	restarted := make(chan error)
	time.AfterFunc(3*time.Second, func() { restarted <- bao.Restart(t.Context()) })
	report := s.run(t, bao.snapshotArgs()...)
	must.Succeed(t, <-restarted)
	if report.File == "" {
		t.Errorf("the snapshot failed: %s", report.Error)
	}
}
