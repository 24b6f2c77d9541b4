package openbaocluster

import (
	"net/http"
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
)

func (f *backupFixture) acceptLoss() {
	f.t.Helper()
	must.Succeed(f.t, f.writer.Annotate(f.t.Context(), f.cluster, annotationAcceptKeyLoss, "transit/a"))
	f.cluster.Annotations = map[string]string{annotationAcceptKeyLoss: "transit/a"}
	f.cluster.ResourceVersion = f.storedCluster().ResourceVersion
}

func (f *backupFixture) storedCluster() *v1alpha1.OpenBaoCluster {
	f.t.Helper()
	stored := &v1alpha1.OpenBaoCluster{}
	must.Succeed(f.t, f.client.Get(f.t.Context(), objectKey(f.cluster.Namespace, f.cluster.Name), stored))
	return stored
}

func TestLostKeyVersionDegradesCluster(t *testing.T) {
	losses := map[string]func(*backupFixture){
		"outdated data":  func(f *backupFixture) { f.setKeyVersion(1, "100") },
		"re-created key": func(f *backupFixture) { f.setKeyVersion(2, "300") },
	}
	remedies := map[string]func(*backupFixture){
		"restored": func(f *backupFixture) { f.setKeyVersion(2, "200") },
		"accepted": (*backupFixture).acceptLoss,
	}
	for lossName, lose := range losses {
		for remedyName, resolve := range remedies {
			t.Run(lossName+" "+remedyName, func(t *testing.T) {
				f := newBackupFixture(t)
				f.cluster.Spec.Snapshots = nil
				f.setKeyVersion(2, "200")
				f.reconcile()
				lose(f)
				for range 2 {
					f.reconcile()
					f.expectDegraded(reasonKeyVersionLost, annotationAcceptKeyLoss+"=transit/a")
				}
				resolve(f)
				f.reconcile()
				f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionTrue, reasonKeysExist)
			})
		}
	}
}

// The status has no record of the key, as after a restore of the OpenBaoCluster.
func TestLossInBackupsIsReportedUntilASnapshotAcceptsIt(t *testing.T) {
	f := newBackupFixture(t)
	version := f.setKeyVersion(1, "300")
	f.reconcile()
	if worst := mostSevereCondition(f.cluster.Status.Conditions); worst.Reason != reasonCheckingBackups {
		t.Errorf("before the comparison with the backups, the cluster waits for %+v", worst)
	}
	result := f.newResult(version)
	result.KeyLoss = &snapshot.KeyLoss{Path: backupKeyPath, Version: 2, File: "earlier.snap"}
	f.finishJob(result, nil)
	f.reconcile()
	f.expectRunningJobs(0)
	f.expectDegraded(reasonKeyVersionLost, "earlier.snap has version 2 of transit/a")

	f.acceptLoss()
	f.reconcile()
	if args := f.expectRunningJobs(1)[0].Spec.Template.Spec.Containers[0].Args; !slices.Contains(args, "--accept-key-loss="+backupKeyPath) {
		t.Errorf("the snapshot has the arguments %q, which do not accept the loss", args)
	}
	if f.storedCluster().Annotations[annotationAcceptKeyLoss] == "" {
		t.Error("the request was removed before a snapshot recorded it")
	}
	f.backUp(version)
	f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionTrue, reasonKeysBackedUp)
	if f.storedCluster().Annotations[annotationAcceptKeyLoss] != "" {
		t.Error("the request remains, and would accept the next loss")
	}
}

func TestKeyOutsideSpecIsTracked(t *testing.T) {
	f := newBackupFixture(t)
	f.cluster.Spec.KMSKeys[0].KeyName = "not-created"
	f.backUp(snapshot.KeyVersion{})
	f.responses.Store("transit/keys", `{"data":{"keys":["a","import/"]}}`)
	f.backUp(f.setKeyVersion(1, "100"))
	f.expectVersions(1, 1)

	f.responses.Delete("transit/keys")
	f.responses.Delete(backupKeyPath)
	f.reconcile() // This deletes the first Job, which backed up the same set of keys.
	f.backUp(snapshot.KeyVersion{})
	f.expectDegraded(reasonKeyMissing, "transit/a")

	f.acceptLoss()
	f.reconcile()
	if keys := f.cluster.Status.KMSKeys; len(keys) != 1 || keys[0].KeyName != "not-created" {
		t.Errorf("status.kmsKeys = %+v, want only the key in the spec", keys)
	}
}

func TestMountThatCannotBeListedIsReported(t *testing.T) {
	f := newBackupFixture(t)
	f.responses.Store("sys/mounts", `{"data":{"app/":{"type":"transit"},"baokms-canary/":{"type":"transit"},"kv/":{"type":"kv"}}}`)
	for _, mount := range []string{"app", "baokms-canary", "kv"} {
		f.responses.Store(mount+"/keys", http.StatusForbidden)
	}
	f.backUp(f.setKeyVersion(1, "100"))
	f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionUnknown, reasonKeysNotTracked, "back up the keys in mount app, and")
	if worst := mostSevereCondition(f.cluster.Status.Conditions); worst.Type != "" {
		t.Errorf("%s keeps the cluster from being Ready", worst.Type)
	}
}

// An earlier approval allows reading the keys in the spec, but no listing.
func TestDeniedListingDoesNotStopSnapshots(t *testing.T) {
	f := newBackupFixture(t)
	f.responses.Store("sys/mounts", http.StatusForbidden)
	f.responses.Store("transit/keys", http.StatusForbidden)
	f.backUp(f.setKeyVersion(1, "100"))
	f.expectVersions(1, 1)
	f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionUnknown, reasonKeysUnreadable, "sys/mounts")
}

func TestSoftDeletedKeyIsMissing(t *testing.T) {
	f := newBackupFixture(t)
	f.backUp(f.setKeyVersion(1, "100"))
	f.responses.Store(backupKeyPath, `{"data":{"keys":{"1":100},"soft_deleted":true}}`)
	f.reconcile()
	f.expectDegraded(reasonKeyMissing, "transit/a", "soft-delete-restore")
}

// A snapshot names only the first key that has lost a version.
func TestLossOfAnotherKeyIsAcceptedInASnapshot(t *testing.T) {
	f := newBackupFixture(t)
	version := f.setKeyVersion(1, "300")
	finishJob := func() {
		result := f.newResult(version)
		result.KeyLoss = &snapshot.KeyLoss{Path: "transit/keys/0", Version: 1, File: "earlier.snap"}
		f.finishJob(result, nil)
		f.reconcile()
	}
	f.reconcile()
	finishJob()

	f.acceptLoss()
	f.reconcile()
	if f.storedCluster().Annotations[annotationAcceptKeyLoss] == "" {
		t.Error("the request was removed before a snapshot recorded it")
	}
	finishJob()
	if f.storedCluster().Annotations[annotationAcceptKeyLoss] != "" {
		t.Error("the request remains, and would accept the next loss")
	}
}

func TestNamespaceWithoutTrackedKeyIsReported(t *testing.T) {
	f := newBackupFixture(t)
	f.responses.Store("sys/namespaces", `{"data":{"keys":["team/"]}}`)
	f.backUp(f.setKeyVersion(1, "100"))
	f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionUnknown, reasonKeysNotTracked, "the keys in namespace team")
}
