package openbaocluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/openbao/openbao/api/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
)

const (
	backupClusterID = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"
	backupKeyPath   = "transit/keys/a"
)

// backupFixture is a cluster with snapshots, one KMS key, a manual clock and a simulated leader.
type backupFixture struct {
	*testReconciliation
	t     *testing.T
	clock time.Time
	// responses maps an OpenBao API path to a response body, or to an HTTP status code.
	responses sync.Map
}

func newBackupFixture(t *testing.T, objects ...client.Object) *backupFixture {
	c := &v1alpha1.OpenBaoCluster{Status: v1alpha1.OpenBaoClusterStatus{ClusterID: backupClusterID}}
	c.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "backups"}
	c.Spec.KMSKeys = []v1alpha1.KMSKey{{MountPath: "transit", KeyName: "a"}}
	objects = append(objects, &corev1.PersistentVolumeClaim{
		ObjectMeta: namedMeta("backups"),
		Spec:       corev1.PersistentVolumeClaimSpec{VolumeName: "v"},
		Status:     corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound},
	})
	// Conditions use the real time, so the clock starts in the future.
	f := &backupFixture{testReconciliation: newTestReconciliation(t, c, objects...), t: t, clock: time.Now().Add(time.Hour)}
	f.now = func() time.Time { return f.clock }
	f.stubToken()
	token := f.tokenSource.tokens[f.audience()]
	token.ExpirationTimestamp.Time = f.clock.Add(24 * time.Hour)
	f.tokenSource.tokens[f.audience()] = token
	f.serveOpenBao(t, f.respond)
	f.responses.Store("sys/mounts", `{"data":{"transit/":{"type":"transit"}}}`)
	f.requeueAfter = resyncInterval
	f.observed.raft = &api.AutopilotState{Leader: "bao-0"}
	f.observed.pods = map[string]*corev1.Pod{
		"bao-0": {Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}},
	}
	return f
}

func (f *backupFixture) respond(w http.ResponseWriter, r *http.Request) {
	path := strings.TrimPrefix(r.URL.Path, "/v1/")
	if r.Method != http.MethodGet {
		body, _ := io.ReadAll(r.Body)
		f.responses.Store(path, fmt.Sprintf(`{"data":%s}`, body))
	}
	switch response, _ := f.responses.Load(path); response := response.(type) {
	case string:
		io.WriteString(w, response)
	case int:
		w.WriteHeader(response)
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

func (f *backupFixture) reconcile() {
	f.t.Helper()
	must.Succeed(f.t, f.backups().reconcile(f.t.Context()))
}

func (f *backupFixture) setKeyVersion(version int64, created string) snapshot.KeyVersion {
	f.responses.Store(backupKeyPath, fmt.Sprintf(`{"data":{"keys":{"%d":%s}}}`, version, created))
	return snapshot.KeyVersion{Path: backupKeyPath, Version: version, Created: created}
}

func (f *backupFixture) expectRunningJobs(want int) []batchv1.Job {
	f.t.Helper()
	jobs := &batchv1.JobList{}
	must.Succeed(f.t, f.client.List(f.t.Context(), jobs))
	running := slices.DeleteFunc(jobs.Items, func(job batchv1.Job) bool { return len(job.Status.Conditions) > 0 })
	if len(running) != want {
		f.t.Fatalf("got %d running Jobs, want %d", len(running), want)
	}
	return running
}

// finishJob completes the only running Job with the given outcome.
func (f *backupFixture) finishJob(result snapshot.Result, jobErr error) {
	f.t.Helper()
	f.clock = f.clock.Add(time.Second)
	job, outcome, now := f.expectRunningJobs(1)[0], batchv1.JobComplete, metav1.NewTime(f.clock)
	if jobErr != nil && result.File == "" {
		outcome = batchv1.JobFailed
	}
	job.Status.Conditions = []batchv1.JobCondition{{Type: outcome, Status: corev1.ConditionTrue, LastTransitionTime: now}}
	must.Succeed(f.t, f.client.Status().Update(f.t.Context(), &job))
	message, err := json.Marshal(snapshot.NewReport(result, jobErr))
	must.Succeed(f.t, err)
	must.Succeed(f.t, f.client.Create(f.t.Context(), &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: job.Namespace, GenerateName: job.Name, Labels: map[string]string{batchv1.JobNameLabel: job.Name}},
		Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
			Name:  job.Spec.Template.Spec.Containers[0].Name,
			State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Message: string(message), FinishedAt: now}},
		}}},
	}))
}

func (f *backupFixture) newResult(version snapshot.KeyVersion) snapshot.Result {
	backup := snapshot.Backup{ClusterID: backupClusterID, Time: f.clock}
	result := snapshot.Result{File: backup.Name(), Time: backup.Time}
	if version != (snapshot.KeyVersion{}) {
		result.KeyDigests = []string{version.Digest()}
	}
	return result
}

// backUp expects the controller to start one snapshot, which contains version unless that is zero.
func (f *backupFixture) backUp(version snapshot.KeyVersion) {
	f.t.Helper()
	f.reconcile()
	f.finishJob(f.newResult(version), nil)
	f.reconcile()
	f.expectRunningJobs(0)
}

func (f *backupFixture) expectVersions(latest, backedUp int64) {
	f.t.Helper()
	if key := f.backups().findKeyStatus(backupKeyPath); key.LatestVersion != latest || key.BackedUpVersion != backedUp {
		f.t.Errorf("key status = %+v, want latest version %d and backed-up version %d", key, latest, backedUp)
	}
}

func (f *backupFixture) expectDegraded(reason string, details ...string) {
	f.t.Helper()
	f.summarizeStatus(nil)
	f.expectCondition(f.t, v1alpha1.ConditionDegraded, metav1.ConditionTrue, reason, details...)
}

func TestNewKeyVersionTriggersSnapshot(t *testing.T) {
	f := newBackupFixture(t)
	f.backUp(f.setKeyVersion(1, "100"))
	f.expectVersions(1, 1)
	if f.requeueAfter > keyBackupDeadline/4 {
		t.Errorf("the next check is in %s, which leaves too little time for a snapshot", f.requeueAfter)
	}

	rotated := f.setKeyVersion(2, "200")
	f.reconcile()
	f.expectVersions(2, 1)
	f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionFalse, reasonKeyBackupPending, "transit/a")
	f.clock = f.clock.Add(keyBackupDeadline + time.Second)
	f.reconcile()
	f.expectDegraded(reasonKeyNotBackedUp, "transit/a")

	f.backUp(rotated)
	f.expectVersions(2, 2)
	f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionTrue, reasonKeysBackedUp)
}

func TestUnrelatedSnapshotDoesNotCountAsBackup(t *testing.T) {
	for name, change := range map[string]func(*backupFixture){
		"re-created key":     func(f *backupFixture) { f.setKeyVersion(1, "200") },
		"different location": func(f *backupFixture) { f.cluster.Spec.Snapshots.ClaimName = "other" },
		"different cluster":  func(f *backupFixture) { f.cluster.Status.ClusterID = "other" },
	} {
		t.Run(name, func(t *testing.T) {
			f := newBackupFixture(t)
			f.backUp(f.setKeyVersion(1, "100"))
			change(f)
			f.reconcile()
			f.expectVersions(1, 0)
			f.expectRunningJobs(1)
		})
	}
}

func TestSnapshotThatMissesKeyIsRepeatedWithBackoff(t *testing.T) {
	f := newBackupFixture(t)
	version := f.setKeyVersion(1, "100")
	f.backUp(snapshot.KeyVersion{})
	f.expectVersions(1, 0)

	f.clock = f.clock.Add(10 * time.Minute)
	f.reconcile()
	f.backUp(snapshot.KeyVersion{})
	f.clock = f.clock.Add(9 * time.Minute)
	f.reconcile()
	f.reconcile()
	f.expectRunningJobs(0)

	f.clock = f.clock.Add(2 * time.Minute)
	f.reconcile()
	f.backUp(version)
	f.expectVersions(1, 1)
}

func TestSnapshotFromFastClockDoesNotHideLaterOnes(t *testing.T) {
	f := newBackupFixture(t)
	result := f.newResult(f.setKeyVersion(1, "100"))
	result.Time = result.Time.AddDate(1, 0, 0)
	f.reconcile()
	f.finishJob(result, nil)
	f.backUp(f.setKeyVersion(2, "200"))
	f.expectVersions(2, 2)
}

func TestPausedClusterReportsKeysButStartsNoSnapshot(t *testing.T) {
	f := newBackupFixture(t)
	f.backUp(f.setKeyVersion(1, "100"))
	f.cluster.Spec.Paused = true
	f.setKeyVersion(2, "200")
	f.reconcile()
	f.expectVersions(2, 1)
	f.expectRunningJobs(0)
}

func TestUnapprovedKeyDoesNotDelayOtherBackups(t *testing.T) {
	f := newBackupFixture(t)
	f.backUp(f.setKeyVersion(1, "100"))
	f.cluster.Spec.KMSKeys = slices.Insert(f.cluster.Spec.KMSKeys, 0, v1alpha1.KMSKey{MountPath: "transit", KeyName: "new"})
	f.responses.Store("transit/keys/new", http.StatusForbidden)
	f.backUp(f.setKeyVersion(2, "200"))
	f.expectVersions(2, 2)
	f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionUnknown, reasonKeysUnreadable, "transit/keys/new")
}

func TestMissingKeyDegradesClusterUnlessItIsNew(t *testing.T) {
	for name, addHistory := range map[string]func(*v1alpha1.OpenBaoClusterStatus){
		"seen earlier": func(s *v1alpha1.OpenBaoClusterStatus) { s.KMSKeys[0].LatestVersion = 1 },
		"in a backup": func(s *v1alpha1.OpenBaoClusterStatus) {
			s.LastSnapshot.KeyLoss = &v1alpha1.KeyLoss{MountPath: "transit", KeyName: "a"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newBackupFixture(t)
			f.cluster.Status.Restore = &v1alpha1.RestoreStatus{}
			f.reconcile()
			f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionFalse, reasonCheckingBackups)
			f.backUp(snapshot.KeyVersion{})
			f.expectCondition(t, v1alpha1.ConditionKMSKeysReady, metav1.ConditionFalse, reasonKeyNotCreated, "transit/a")
			if worst := mostSevereCondition(f.cluster.Status.Conditions); worst.Type != "" {
				t.Errorf("%s keeps a cluster from being Ready before a new key is created", worst.Type)
			}
			addHistory(&f.cluster.Status)
			f.reconcile()
			f.expectDegraded(reasonKeyMissing, "transit/a")
		})
	}
}

func TestSnapshotReplacesDeletedOneWithFutureName(t *testing.T) {
	f := newBackupFixture(t)
	version := f.setKeyVersion(1, "100")
	future := f.newResult(version)
	future.File = backupClusterID + "/29990101T000000.000Z.snap"
	f.reconcile()
	f.finishJob(future, nil)
	f.reconcile()

	f.clock = f.clock.Add(time.Minute)
	f.distrustLastSnapshot("deleted")
	f.reconcile()
	job := f.expectRunningJobs(1)[0]
	job.CreationTimestamp = metav1.NewTime(f.clock)
	must.Succeed(t, f.client.Update(t.Context(), &job))
	f.backUp(version)
	f.expectVersions(1, 1)
}

func TestFailedSnapshotIsReportedAndRetried(t *testing.T) {
	for reason, err := range map[string]error{
		reasonStoreUnavailable:  snapshot.ErrStoreUnavailable,
		reasonStoreAccessDenied: snapshot.ErrStoreAccessDenied,
		reasonStoreFull:         snapshot.ErrStoreFull,
		reasonSnapshotFailed:    errors.New("no leader"),
	} {
		t.Run(reason, func(t *testing.T) {
			f := newBackupFixture(t)
			f.clock = f.clock.Add(-2 * time.Hour) // The successful Job precedes the failed condition.
			f.backUp(f.setKeyVersion(1, "100"))
			f.clock = f.clock.Add(2 * time.Hour)
			f.cluster.Status.LastSnapshot.VerifiedAt.Time = f.clock
			rotated := f.setKeyVersion(2, "200")
			f.reconcile()
			f.finishJob(snapshot.Result{}, err)
			f.reconcile()
			f.expectRunningJobs(0)

			f.clock = f.clock.Add(jobRetryDelay + time.Second)
			f.reconcile()
			f.reconcile()
			f.expectDegraded(reason, err.Error())
			f.backUp(rotated)
			f.expectCondition(t, v1alpha1.ConditionSnapshotsReady, metav1.ConditionTrue, reasonSnapshotSucceeded)
		})
	}
}

func TestCorruptEarlierBackupDoesNotHideNewSnapshot(t *testing.T) {
	f := newBackupFixture(t)
	version := f.setKeyVersion(1, "100")
	f.reconcile()
	f.finishJob(f.newResult(version), snapshot.ErrCorrupt)
	f.reconcile()
	f.expectVersions(1, 1)
	f.expectDegraded(reasonBackupCorrupt)
}

func TestCorrectedStoreReplacesOnlySnapshotJobs(t *testing.T) {
	f := newBackupFixture(t, &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: "unrelated"}})
	f.reconcile()
	before := f.expectRunningJobs(2)
	f.cluster.Spec.Snapshots.ClaimName = "corrected"
	f.reconcile()
	if after := f.expectRunningJobs(2); after[0].Name == before[0].Name || after[1].Name != "unrelated" {
		t.Errorf("Jobs = %s and %s, want only %s to be replaced", after[0].Name, after[1].Name, before[0].Name)
	}
}

func TestSnapshotVolumeIsRetained(t *testing.T) {
	f := newBackupFixture(t)
	f.cluster.Spec.DeletionPolicy = v1alpha1.DeletionDeleteVolumes
	volume := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "v"}, Spec: corev1.PersistentVolumeSpec{
		ClaimRef: &corev1.ObjectReference{UID: "uid-backups"}, PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
	}}
	must.Succeed(f.t, f.client.Create(t.Context(), volume))
	f.reconcile()
	must.Succeed(f.t, f.client.Get(t.Context(), client.ObjectKeyFromObject(volume), volume))
	if got := volume.Spec.PersistentVolumeReclaimPolicy; got != corev1.PersistentVolumeReclaimRetain {
		t.Errorf("reclaim policy = %s, want Retain", got)
	}
}

func (f *backupFixture) setSavedCA(certificate string) {
	body, err := json.Marshal(map[string]any{"data": caBackup{Secret: map[string][]byte{certs.Cert: []byte(certificate)}}})
	must.Succeed(f.t, err)
	f.responses.Store(caBackupPath, string(body))
}

func (f *backupFixture) expectCASecret(want string) {
	f.t.Helper()
	secret, err := f.getSecret(f.t.Context(), "bao-ca")
	must.Succeed(f.t, err)
	if got := string(secret.Data[certs.Cert]); got != want {
		f.t.Errorf("the Secret contains the %s CA, want the %s one", got, want)
	}
}

func newCurrentCASecret(clusterID string) *corev1.Secret {
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{
			Name: "bao-ca", Annotations: map[string]string{annotationCAClusterID: clusterID},
		},
		Data: map[string][]byte{certs.Cert: []byte("current")},
	}
}

func TestCABackupOverwritesOnlyProvisionalSecret(t *testing.T) {
	for name, c := range map[string]struct {
		secret    *corev1.Secret
		want      string
		snapshots int
	}{
		"generated for existing volumes": {newCurrentCASecret(""), "saved", 0},
		"rotated":                        {newCurrentCASecret(backupClusterID), "current", 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newBackupFixture(t, c.secret)
			f.backUp(f.setKeyVersion(1, "100"))
			f.markTrue(v1alpha1.ConditionTLSReady, reasonCertificateValid, "")
			f.setSavedCA("saved")
			f.reconcile()
			f.reconcile()

			f.expectCASecret(c.want)
			f.expectRunningJobs(c.snapshots)
			leader, err := f.connector().newClient("bao-0", time.Minute)
			must.Succeed(f.t, err)
			if backup, err := readCABackup(t.Context(), leader); err != nil || string(backup.Secret[certs.Cert]) != c.want {
				t.Errorf("OpenBao contains %q (error: %v), want the %s CA", backup.Secret, err, c.want)
			}
		})
	}
}
