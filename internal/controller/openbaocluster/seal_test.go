package openbaocluster

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/openbao/openbao/api/v2"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
)

// sealFixture is a healthy single-voter cluster with the static key "old". Its Secret also has "new".
type sealFixture struct {
	*testReconciliation
	t         *testing.T
	secret    *corev1.Secret
	writes    func() []recordedWrite
	rolledOut bool
}

func newSealFixture(t *testing.T) *sealFixture {
	t.Helper()
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.Version = "2.7.2"
	c.Spec.Seal.Static = &v1alpha1.StaticSeal{SecretName: "seal", Key: "old"}
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "seal"}, Data: map[string][]byte{
		"old": []byte(strings.Repeat("o", 32)),
		"new": []byte(strings.Repeat("n", 32)),
	}}
	f := &sealFixture{testReconciliation: newTestReconciliation(t, c, secret), t: t, secret: secret}
	f.writes = f.recordOpenBaoWrites(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"type": "static", "data": {"ciphertext": "vault:v1:canary"}}`)
	})
	f.observed.raft, f.rolledOut = &api.AutopilotState{Leader: "bao-0"}, true
	f.markTrue(v1alpha1.ConditionRaftHealthy, reasonVotersHealthy, "")
	f.rollOut()
	f.expectSeal(metav1.ConditionTrue, reasonSealValid, 0)
	return f
}

func (f *sealFixture) setKeys(key, previous string) {
	f.cluster.Spec.Seal.Static.Key, f.cluster.Spec.Seal.Static.PreviousKey = key, previous
}

// rollOut gives the pod the current spec.
func (f *sealFixture) rollOut() {
	revision := render.NewRevision(f.cluster, render.DesiredState{})
	f.observed.pods = map[string]*corev1.Pod{"bao-0": {ObjectMeta: revision.Voter.ObjectMeta}}
	for _, object := range render.Objects(f.cluster, render.DesiredState{Voters: 1, LastGood: &revision}) {
		if set, ok := object.(*appsv1.StatefulSet); ok && set.Name == "bao" {
			f.observed.voters = set
		}
	}
}

func (f *sealFixture) enableDrills() {
	f.cluster.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "backups"}
	f.cluster.Spec.RestoreDrills = &v1alpha1.RestoreDrills{Interval: metav1.Duration{Duration: time.Hour}}
	f.cluster.Status.LastSnapshot = &v1alpha1.SnapshotStatus{File: "1", SealKeyID: "old", VerifiedAt: new(metav1.Now())}
}

// reconcileTwice also checks that a repeated reconciliation repeats no action.
func (f *sealFixture) reconcileTwice() {
	f.t.Helper()
	for range 2 {
		seal, err := newSealValidator(f.clusterScope, f.observed.workloadState).reconcile(f.t.Context())
		must.Succeed(f.t, err)
		f.restartsBlocked = findRestartBlocker(f.cluster, f.tls, seal, f.now())
		must.Succeed(f.t, newDrillReconciler(f.clusterScope, f.connector(), f.observed, seal, rolloutState{}).reconcile(f.t.Context()))
		if seal != nil {
			must.Succeed(f.t, newSealReconciler(f.clusterScope, f.tls, f.observed, *seal, f.rolledOut).reconcile(f.t.Context()))
		}
	}
}

func (f *sealFixture) expectSeal(status metav1.ConditionStatus, reason string, rotations int) {
	f.t.Helper()
	f.reconcileTwice()
	f.expectCondition(f.t, v1alpha1.ConditionSealReady, status, reason)
	requests := slices.DeleteFunc(f.writes(), func(w recordedWrite) bool { return w.path != "/v1/sys/rotate/root" })
	if len(requests) != rotations {
		f.t.Fatalf("got %d root key rotations, want %d", len(requests), rotations)
	}
}

func (f *sealFixture) expectRunningJobs(count int) []batchv1.Job {
	f.t.Helper()
	jobs := &batchv1.JobList{}
	must.Succeed(f.t, f.client.List(f.t.Context(), jobs))
	running := slices.DeleteFunc(jobs.Items, func(job batchv1.Job) bool { return len(job.Status.Conditions) > 0 })
	if len(running) != count {
		f.t.Fatalf("got %d running Jobs, want %d", len(running), count)
	}
	return running
}

// finishOnlyJob ends the running Job. A failure is reported by an init container.
func (f *sealFixture) finishOnlyJob(file, failure string) {
	f.t.Helper()
	job, outcome := f.expectRunningJobs(1)[0], batchv1.JobComplete
	message, err := json.Marshal(snapshot.Report{Result: snapshot.Result{File: file}, Error: failure})
	must.Succeed(f.t, err)
	statuses := []corev1.ContainerStatus{{
		Name:  job.Spec.Template.Spec.Containers[0].Name,
		State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Message: string(message)}},
	}}
	pod := &corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: statuses}}
	pod.Namespace, pod.Name, pod.Labels = job.Namespace, job.Name, client.MatchingLabels{batchv1.JobNameLabel: job.Name}
	if failure != "" {
		statuses[0].Name = job.Spec.Template.Spec.InitContainers[0].Name
		outcome, pod.Status = batchv1.JobFailed, corev1.PodStatus{InitContainerStatuses: statuses}
	}
	must.Succeed(f.t, f.client.Create(f.t.Context(), pod))
	job.Status.Conditions = []batchv1.JobCondition{{Type: outcome, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(f.now())}}
	must.Succeed(f.t, f.client.Status().Update(f.t.Context(), &job))
}

func (f *sealFixture) finishSnapshot(file, sealKeyID string) {
	f.t.Helper()
	f.finishOnlyJob(file, "")
	f.cluster.Status.LastSnapshot = &v1alpha1.SnapshotStatus{File: file, SealKeyID: sealKeyID, VerifiedAt: new(metav1.Now())}
}

func (f *sealFixture) advanceClock(d time.Duration) {
	now := f.now().Add(d)
	f.now = func() time.Time { return now }
	token := f.tokenSource.tokens[f.audience()]
	token.ExpirationTimestamp = metav1.NewTime(now.Add(time.Hour))
	f.tokenSource.tokens[f.audience()] = token
}

func TestUnusableSealBlocksRestarts(t *testing.T) {
	startRotation := func(f *sealFixture) {
		f.setKeys("new", "old")
		f.rolledOut = false
		f.reconcileTwice()
		f.rollOut()
	}
	for name, test := range map[string]struct {
		reason string
		change func(*sealFixture)
	}{
		"overwritten key":       {reasonSealKeyChanged, func(f *sealFixture) { f.secret.Data["old"][0]++ }},
		"overwritten new key":   {reasonSealKeyChanged, func(f *sealFixture) { startRotation(f); f.secret.Data["new"][0]++ }},
		"deleted previous key":  {reasonSecretInvalid, func(f *sealFixture) { startRotation(f); delete(f.secret.Data, "old") }},
		"short new key":         {reasonSecretInvalid, func(f *sealFixture) { f.setKeys("new", "old"); f.secret.Data["new"] = []byte("n") }},
		"missing Secret":        {reasonSecretMissing, func(f *sealFixture) { f.cluster.Spec.Seal.Static.SecretName = "typo" }},
		"no previous key":       {reasonSealKeyInUse, func(f *sealFixture) { f.setKeys("new", "") }},
		"old key removed early": {reasonSealKeyInUse, func(f *sealFixture) { startRotation(f); f.setKeys("new", "") }},
		"new key removed":       {reasonSealKeyInUse, func(f *sealFixture) { startRotation(f); f.setKeys("old", "") }},
		"other type":            {reasonSealTypeChanged, func(f *sealFixture) { f.cluster.Spec.Seal = v1alpha1.Seal{HCL: `seal "transit" {}`} }},
		"invalid HCL":           {reasonSpecInvalid, func(f *sealFixture) { f.cluster.Spec.Seal = v1alpha1.Seal{HCL: `listener "tcp" {}`} }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newSealFixture(t)
			test.change(f)
			must.Succeed(f.t, f.client.Update(t.Context(), f.secret))
			f.expectSeal(metav1.ConditionFalse, test.reason, 0)
			f.summarizeStatus(nil)
			f.expectCondition(t, v1alpha1.ConditionDegraded, metav1.ConditionTrue, test.reason)
			if f.observed.membershipState(f.revisions, f.restartsBlocked).Blocked == "" {
				t.Error("restarts are not blocked")
			}
		})
	}
}

func TestOverwrittenSealKeyIsDetectedAfterStatusLoss(t *testing.T) {
	f := newSealFixture(t)
	must.Succeed(f.t, f.client.Create(t.Context(), f.observed.voters))
	f.reconcileTwice()
	must.Succeed(f.t, f.client.Get(t.Context(), client.ObjectKeyFromObject(f.observed.voters), f.observed.voters))

	f.cluster.Status.Seal = nil
	f.secret.Data["old"][0]++
	must.Succeed(f.t, f.client.Update(t.Context(), f.secret))
	f.expectSeal(metav1.ConditionFalse, reasonSealKeyChanged, 0)

	f.secret.Data["old"][0]--
	must.Succeed(f.t, f.client.Update(t.Context(), f.secret))
	f.expectSeal(metav1.ConditionTrue, reasonSealValid, 0)
}

func TestUnusableCertificateBlocksRestarts(t *testing.T) {
	f := newSealFixture(t)
	before := f.restartsBlocked
	f.tls.data[certs.Key] = []byte("invalid")
	if f.reconcileTwice(); before != "" || f.restartsBlocked == "" {
		t.Errorf("the restart blocker changed from %q to %q, want one only for the invalid key", before, f.restartsBlocked)
	}
}

func TestPreviousSealKeyIsDiscardableOnlyAfterVerifiedBackup(t *testing.T) {
	f := newSealFixture(t)
	f.enableDrills()
	f.setKeys("new", "old")
	f.expectSeal(metav1.ConditionFalse, reasonSealKeyRotating, 0)
	f.expectRunningJobs(0)
	f.rollOut()
	f.expectSeal(metav1.ConditionFalse, reasonSealKeyRotating, 0)
	f.finishSnapshot("2", "old")
	f.expectSeal(metav1.ConditionFalse, reasonSealKeyRotating, 1)
	f.finishSnapshot("3", "new")
	f.expectSeal(metav1.ConditionFalse, reasonSealKeyRotating, 1)
	f.finishOnlyJob("", "sealed")
	f.expectSeal(metav1.ConditionFalse, reasonSealKeyRotating, 1)
	f.advanceClock(drillRetryDelay)
	f.reconcileTwice()
	f.finishOnlyJob("3", "")
	f.expectSeal(metav1.ConditionTrue, reasonPreviousKeyDiscardable, 1)
	f.setKeys("new", "")
	f.expectSeal(metav1.ConditionTrue, reasonSealValid, 1)
	f.expectRunningJobs(0)
}

func TestRootKeyIsNotRotatedIfOpenBaoRewrappedIt(t *testing.T) {
	f := newSealFixture(t)
	f.cluster.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "backups"}
	f.setKeys("new", "old")
	f.rollOut()
	f.reconcileTwice()
	f.finishSnapshot("1", "new")
	f.expectSeal(metav1.ConditionTrue, reasonPreviousKeyDiscardable, 0)
}

func TestSealRotationWithoutSnapshotsKeepsPreviousKey(t *testing.T) {
	f := newSealFixture(t)
	f.setKeys("new", "old")
	f.rollOut()
	f.expectSeal(metav1.ConditionTrue, reasonSealKeyNotBackedUp, 1)
}

func TestRevertedRotationWaitsForSnapshotWithOneKey(t *testing.T) {
	f := newSealFixture(t)
	f.cluster.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "backups"}
	f.cluster.Status.LastSnapshot = &v1alpha1.SnapshotStatus{File: "1", SealKeyID: "old", AdditionalSealKeyID: "new"}
	f.setKeys("old", "new")
	f.rollOut()
	f.expectSeal(metav1.ConditionFalse, reasonSealKeyRotating, 0)
	f.finishSnapshot("2", "old")
	f.expectSeal(metav1.ConditionTrue, reasonPreviousKeyDiscardable, 0)
}

// With recovery keys, a pod rewraps the root key as soon as it leads. If it is evicted before its
// revision is proven, no remaining pod has the new key.
func TestNewSealKeyStaysInUseAfterPodIsRolledBack(t *testing.T) {
	for name, observe := range map[string]func(*sealFixture){
		"sealed replacement": func(f *sealFixture) {
			f.observed.raft = nil
			f.markFalse(v1alpha1.ConditionAvailable, reasonNoLeader, "")
		},
		"leader from before the rewrap": func(f *sealFixture) {
			f.cluster.Status.LastSnapshot = &v1alpha1.SnapshotStatus{File: "1", SealKeyID: "new", Time: metav1.Now()}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newSealFixture(t)
			f.setKeys("new", "old")
			observe(f)
			f.expectSeal(metav1.ConditionFalse, reasonSealKeyRotating, 0)
			f.setKeys("old", "")
			f.expectSeal(metav1.ConditionFalse, reasonSealKeyInUse, 0)
		})
	}
}

func TestExternalSealReportsPendingRewrap(t *testing.T) {
	f := newSealFixture(t)
	f.cluster.Spec.Seal = v1alpha1.Seal{HCL: `seal "transit" {}`}
	f.rollOut()
	f.cluster.Status.LastSnapshot = &v1alpha1.SnapshotStatus{File: "1", SealKeyID: "v1", AdditionalSealKeyID: "v2"}
	f.expectSeal(metav1.ConditionTrue, reasonRewrapRequired, 0)
	f.cluster.Status.LastSnapshot = &v1alpha1.SnapshotStatus{File: "2", SealKeyID: "v2"}
	f.expectSeal(metav1.ConditionTrue, reasonSealValid, 0)
}

func TestCorrectedCredentialsReplaceDrillJob(t *testing.T) {
	f := newSealFixture(t)
	f.enableDrills()
	for _, secret := range []string{"typo", "corrected"} {
		f.cluster.Spec.Snapshots = &v1alpha1.Snapshots{S3: &v1alpha1.S3Store{Bucket: "backups", CredentialsSecretName: secret}}
		f.reconcileTwice()
		if got := f.expectRunningJobs(1)[0].Spec.Template.Spec.InitContainers[0].Env[0].ValueFrom.SecretKeyRef.Name; got != secret {
			t.Errorf("the drill uses Secret %s, want %s", got, secret)
		}
	}
}

func TestRestoreDrillsFollowInterval(t *testing.T) {
	f := newSealFixture(t)
	f.enableDrills()
	f.reconcileTwice()
	f.finishOnlyJob("1", "")
	f.reconcileTwice()
	f.expectCondition(t, v1alpha1.ConditionRestoreVerified, metav1.ConditionTrue, reasonDrillSucceeded)
	f.expectRunningJobs(0)

	f.advanceClock(time.Hour)
	f.reconcileTwice()
	f.finishOnlyJob("", "corrupt backup")
	f.reconcileTwice()
	f.expectCondition(t, v1alpha1.ConditionRestoreVerified, metav1.ConditionFalse, reasonDrillFailed, "corrupt backup")
	if verified := f.cluster.Status.RestoreDrills.LastVerified; verified.Snapshot != "1" {
		t.Errorf("last verified restore = %+v, want the first drill", verified)
	}

	f.advanceClock(drillRetryDelay)
	f.reconcileTwice()
	f.expectRunningJobs(1)
	f.cluster.Spec.RestoreDrills = nil
	f.reconcileTwice()
	f.expectRunningJobs(0)
}

func TestDrillPodHasOnlyCurrentSealKey(t *testing.T) {
	f := newSealFixture(t)
	f.enableDrills()
	f.setKeys("new", "old")
	pod := render.DrillJob(f.cluster, "drill", "manager", "canary").Spec.Template
	for _, volume := range pod.Spec.Volumes {
		if s := volume.Secret; volume.Projected != nil || s != nil && (len(s.Items) != 1 || s.Items[0].Key != "new") {
			t.Errorf("volume %s exposes more than the current seal key", volume.Name)
		}
	}
	if args := strings.Join(pod.Spec.Containers[0].Args, " "); strings.Contains(args, "old") || strings.Contains(args, "--allow-connections") {
		t.Errorf("arguments = %s, want no previous key and no connections", args)
	}
	if pod.Labels[render.LabelCluster] != "" || pod.Labels[render.LabelClient] != "" || *pod.Spec.AutomountServiceAccountToken {
		t.Errorf("the pod has access to the live cluster: %+v", pod)
	}
}

func TestPrerequisitesAreRecheckedAfterInitialization(t *testing.T) {
	f := newSealFixture(t)
	expect := func(status metav1.ConditionStatus, reason string, details ...string) {
		t.Helper()
		must.Succeed(f.t, f.prerequisites().reconcile(t.Context()))
		f.expectCondition(t, v1alpha1.ConditionPrerequisitesMet, status, reason, details...)
	}
	expect(metav1.ConditionTrue, reasonPrerequisitesMet)

	// The issuer expires tomorrow. The unrelated CA in the bundle must not hide that.
	unrelated := f.tls.data[certs.CA]
	expiring, _, err := certs.EnsureCA(nil, certs.RotationRequest{}, time.Now().AddDate(0, 0, -3649))
	must.Succeed(f.t, err)
	f.tls.data, err = certs.EnsureServing(nil, expiring, []string{"bao.keys.svc"}, time.Now())
	must.Succeed(f.t, err)
	f.tls.data[certs.CA] = append(f.tls.data[certs.CA], unrelated...)
	expect(metav1.ConditionFalse, reasonCAExpiring, certificateCA)

	f.serveOpenBao(t, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.Secret{Data: map[string]any{"certificate": string(expiring[certs.Cert])}})
	})
	expect(metav1.ConditionFalse, reasonCAExpiring, certificateAdminCA)
	f.observed.raft = nil
	expect(metav1.ConditionFalse, reasonCAExpiring, certificateAdminCA)

	f.cluster.Spec.Storage.StorageClassName = new("deleted")
	expect(metav1.ConditionFalse, reasonStorageClassMissing)
}

func TestExpiringExternalCAsAreReported(t *testing.T) {
	expiring, _, err := certs.EnsureCA(nil, certs.RotationRequest{}, time.Now().AddDate(0, 0, -3649))
	if err != nil {
		t.Fatal(err)
	}
	for name, spec := range map[string]v1alpha1.OpenBaoClusterSpec{
		certificateSealCA: {Seal: v1alpha1.Seal{SecretName: "external"}},
		certificateS3CA:   {Snapshots: &v1alpha1.Snapshots{S3: &v1alpha1.S3Store{CASecretName: "external"}}},
	} {
		secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "external"}, Data: map[string][]byte{certs.CA: expiring[certs.Cert]}}
		rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{Spec: spec}, secret)
		if err := rc.prerequisites().reconcile(t.Context()); err != nil {
			t.Fatal(err)
		}
		rc.expectCondition(t, v1alpha1.ConditionPrerequisitesMet, metav1.ConditionFalse, reasonCAExpiring, name)
	}
}
