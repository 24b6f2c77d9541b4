package backup

import (
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
)

// restoreFrom restores the only backup of a store and restarts the server, as the controller does.
func (s server) restoreFrom(t *testing.T, source store, backup snapshot.Report) {
	t.Helper()
	source.expectSuccess(t, append([]string{"restore", "--openbao-cluster-id", path.Dir(backup.File)}, s.flags...)...)
	must.Succeed(t, s.Restart(t.Context()))
}

func TestBackupFromSealRotationNeedsBothKeys(t *testing.T) {
	t.Parallel()
	s, bao := newDirectoryStore(t), startServer(t, "old")
	must.Succeed(t, bao.RestartWithSealKeys(t.Context(), "new", "old"))
	backup := s.expectSuccess(t, bao.snapshotArgs()...)
	if backup.SealKeyID != "old" || backup.AdditionalSealKeyID != "new" {
		t.Errorf("report = %+v, want the seal keys old and new", backup)
	}
	clusterID := "--openbao-cluster-id=" + path.Dir(backup.File)

	target := startServer(t, "old")
	if report := s.run(t, append([]string{"restore", clusterID}, target.flags...)...); !strings.Contains(report.Error, "Code: ") {
		t.Fatalf("report = %+v, want OpenBao to reject the snapshot without the new key", report)
	}
	s.expectError(t, snapshot.ErrSealKeyMissing, "check-backups", clusterID, "--seal-key-id=old")
	s.expectError(t, snapshot.ErrSealKeyMissing, "check-backups", clusterID, "--seal-key-id=new")
	s.expectSuccess(t, "check-backups", clusterID, "--seal-key-id=new", "--seal-key-id=old")
	must.Succeed(t, target.RestartWithSealKeys(t.Context(), "new", "old"))
	target.restoreFrom(t, s, backup)

	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, "sys/rotate/root", nil, nil))
	s.expectSuccess(t, bao.snapshotArgs()...)
	s.expectSuccess(t, "check-backups", clusterID, "--seal-key-id=new")
}

func TestRehearsalDoesNotSupersedeProductionBackup(t *testing.T) {
	t.Parallel()
	s, production, rehearsal := newDirectoryStore(t), startServer(t, "key"), startServer(t, "key")
	source := s.expectSuccess(t, production.snapshotArgs("--owner=production")...)
	rehearsal.restoreFrom(t, s, source)
	// The copy now trusts only the tokens of its source.
	copyArgs := production.snapshotArgs("--owner=rehearsal", "--address", rehearsal.Address(), "--ca", rehearsal.CAFile())
	check := []string{"check-backups", "--openbao-cluster-id", path.Dir(source.File)}
	s.expectSuccess(t, copyArgs...)
	s.expectSuccess(t, check...)

	_, err := production.Rotate(t.Context(), production.Key())
	must.Succeed(t, err)
	rotated := s.expectSuccess(t, production.snapshotArgs("--owner=production")...)
	s.expectSuccess(t, check...)
	stale := s.expectSuccess(t, copyArgs...)
	if report := s.expectError(t, snapshot.ErrDiverged, check...); !strings.Contains(report.Error, rotated.File) {
		t.Errorf("report = %+v, want it to name %s", report, rotated.File)
	}
	for _, chosen := range []snapshot.Report{rotated, stale} {
		s.expectSuccess(t, slices.Concat(check, []string{"--snapshot", path.Base(chosen.File), "--ignore-up-to", stale.File})...)
	}
}
