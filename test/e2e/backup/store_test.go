package backup

import (
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
)

func TestDirectoryStore(t *testing.T) {
	t.Parallel()
	testStore(t, newDirectoryStore)
}

func newDirectoryStore(t *testing.T) store {
	dir := t.TempDir()
	must.Succeed(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0))
	return store{
		flags: []string{"--store-dir", dir},
		listFiles: func(t *testing.T) []string {
			names, err := fs.Glob(os.DirFS(dir), "*/*")
			must.Succeed(t, err)
			return names
		},
		writeFile: func(t *testing.T, name, content string) {
			must.Succeed(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
		},
	}
}

// testStore runs the scenarios that apply to every kind of store. newStore returns an empty one.
func testStore(t *testing.T, newStore func(*testing.T) store) {
	bao, other := startServer(t), startServer(t)

	t.Run("an empty cluster keeps the backups of a lost one", func(t *testing.T) {
		s := newStore(t)
		s.expectSuccess(t, "check-backups")
		lost := s.expectSuccess(t, bao.snapshotArgs()...)
		s.expectError(t, snapshot.ErrBackupsExist, "check-backups")
		s.expectSuccess(t, "check-backups", "--ignore-up-to", lost.File)

		s.expectSuccess(t, other.snapshotArgs()...)
		latest := s.expectSuccess(t, other.snapshotArgs()...)
		s.expectSnapshots(t, lost, latest)
		if !slices.Equal(latest.OtherClusterIDs, []string{path.Dir(lost.File)}) {
			t.Errorf("other cluster IDs = %q, want that of %s", latest.OtherClusterIDs, lost.File)
		}
		s.expectError(t, snapshot.ErrBackupsExist, "check-backups", "--ignore-up-to", lost.File)
	})
	t.Run("a restored cluster keeps the backups of its source", func(t *testing.T) {
		s := newStore(t)
		source := s.expectSuccess(t, bao.snapshotArgs("--owner=source")...)
		s.expectSnapshots(t, source, s.expectSuccess(t, bao.snapshotArgs("--owner=restored")...))
	})
	t.Run("a backup from a fast clock does not remain the newest", func(t *testing.T) {
		s := newStore(t)
		clusterID := path.Dir(s.expectSuccess(t, bao.snapshotArgs()...).File)
		future := clusterID + "/29990101T000000.000Z.snap"
		s.writeFile(t, future, "stale")
		latest := s.expectSuccess(t, bao.snapshotArgs()...)
		s.expectError(t, snapshot.ErrBackupsExist, "check-backups", "--ignore-up-to", future)
		if selected := s.expectSuccess(t, "check-backups", "--openbao-cluster-id", clusterID); selected.File != latest.File {
			t.Errorf("a restore selects %s, want %s", selected.File, latest.File)
		}
	})
	t.Run("lowering keep retains recent backups", func(t *testing.T) {
		s := newStore(t)
		args := append([]string{"snapshot", "--keep=1"}, bao.flags...)
		s.expectSnapshots(t, s.expectSuccess(t, args...), s.expectSuccess(t, args...))
	})
	t.Run("a future-dated file changes the age of no backup", func(t *testing.T) {
		s := newStore(t)
		first, foreign := s.expectSuccess(t, bao.snapshotArgs()...), s.expectSuccess(t, other.snapshotArgs()...)
		future := snapshot.Report{Result: snapshot.Result{File: path.Dir(foreign.File) + "/29990101T000000.000Z.snap"}}
		s.writeFile(t, future.File, "stale")
		s.writeFile(t, future.File+".json", "{}")
		s.expectSnapshots(t, first, foreign, future, s.expectSuccess(t, bao.snapshotArgs("--min-age=1h")...))
		s.expectSnapshots(t, foreign, future, s.expectSuccess(t, bao.snapshotArgs()...))
	})
	t.Run("the last backup of a deleted key is retained", func(t *testing.T) {
		s, args := newStore(t), bao.snapshotArgs("--transit-key-path", bao.Mount()+"/keys/deleted", "--transit-key-path=unmounted/keys/a")
		must.Succeed(t, bao.CreateKey(t.Context(), "deleted", nil))
		s.expectSuccess(t, args...)
		lastCopy := s.expectSuccess(t, args...)
		must.Succeed(t, bao.DeleteKey(t.Context(), "deleted"))
		s.expectSuccess(t, args...)
		s.expectSnapshots(t, lastCopy, s.expectSuccess(t, args...))
	})
	t.Run("a failed snapshot prunes nothing", func(t *testing.T) {
		s := newStore(t)
		first, second := s.expectSuccess(t, bao.snapshotArgs()...), s.expectSuccess(t, bao.snapshotArgs("--keep=2")...)
		if report := s.run(t, bao.snapshotArgs("--auth-role=unknown")...); report.Error == "" {
			t.Error("the snapshot succeeded with an unknown role")
		}
		s.expectSnapshots(t, first, second)
	})
	for name, suffix := range map[string]string{"snapshot": "", "manifest": ".json"} {
		t.Run("a corrupt "+name+" is reported and kept, but blocks nothing later", func(t *testing.T) {
			s := newStore(t)
			s.expectSuccess(t, bao.snapshotArgs()...)
			corrupt := s.expectSuccess(t, bao.snapshotArgs("--keep=2")...)
			s.expectSuccess(t, "verify-backup", corrupt.File)
			s.writeFile(t, corrupt.File+suffix, strings.Repeat("x", int(corrupt.Size)))
			s.expectError(t, snapshot.ErrCorrupt, "verify-backup", corrupt.File)
			s.expectError(t, snapshot.ErrCorrupt, "check-backups", "--openbao-cluster-id", path.Dir(corrupt.File))
			s.expectSnapshots(t, corrupt, s.expectError(t, snapshot.ErrCorrupt, bao.snapshotArgs()...))
			s.expectSuccess(t, "check-backups", "--openbao-cluster-id", path.Dir(corrupt.File))
		})
	}
	t.Run("a deleted backup is not verified", func(t *testing.T) {
		s := newStore(t)
		pruned := s.expectSuccess(t, bao.snapshotArgs()...)
		s.expectSuccess(t, bao.snapshotArgs()...)
		s.expectError(t, snapshot.ErrNotFound, "verify-backup", pruned.File)
	})
	t.Run("a restore rejects an older version and a different seal", func(t *testing.T) {
		s := newStore(t)
		clusterID := "--openbao-cluster-id=" + path.Dir(s.expectSuccess(t, bao.snapshotArgs()...).File)
		if report := s.run(t, "check-backups", clusterID, "--openbao-version=2.0.0"); !strings.Contains(report.Error, "2.0.0") {
			t.Errorf("report = %+v, want an error about the version", report)
		}
		if report := s.run(t, append([]string{"restore", clusterID}, other.flags...)...); !strings.Contains(report.Error, "400") {
			t.Errorf("report = %+v, want OpenBao to reject the snapshot with status 400", report)
		}
		must.Succeed(t, other.Root().Do(t.Context(), http.MethodGet, "sys/mounts", nil, nil))
	})
	t.Run("a repeated restore keeps newer data", func(t *testing.T) {
		s := newStore(t)
		clusterID := "--openbao-cluster-id=" + path.Dir(s.expectSuccess(t, bao.snapshotArgs()...).File)
		must.Succeed(t, bao.CreateKey(t.Context(), "newer", nil))
		s.expectSuccess(t, append([]string{"restore", clusterID}, bao.flags...)...)
		must.Succeed(t, bao.Root().Do(t.Context(), http.MethodGet, bao.Mount()+"/keys/newer", nil, nil))
	})
}
