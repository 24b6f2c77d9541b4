package openbaocluster

import (
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
)

// leaveTerminating deletes an object after adding a finalizer.
func (rc *testReconciliation) leaveTerminating(t *testing.T, object client.Object, finalizer string) {
	t.Helper()
	object.SetFinalizers([]string{finalizer})
	must.Succeed(t, rc.client.Update(t.Context(), object))
	must.Succeed(t, rc.client.Delete(t.Context(), object))
}

func TestObjectHeldByFinalizerIsReported(t *testing.T) {
	for name, test := range map[string]struct {
		object       client.Object
		finalizer    string
		age          time.Duration
		wantReported bool
	}{
		"StatefulSet":      {&appsv1.StatefulSet{ObjectMeta: namedMeta("bao")}, "example.net/a", 2 * time.Minute, true},
		"Service":          {&corev1.Service{ObjectMeta: namedMeta("bao")}, "example.net/a", 2 * time.Minute, true},
		"pod":              {&corev1.Pod{ObjectMeta: namedMeta("bao-0")}, "example.net/a", 2 * time.Minute, true},
		"slow cleanup":     {&corev1.Pod{ObjectMeta: namedMeta("bao-0")}, "example.net/a", 30 * time.Second, false},
		"volume expansion": {&appsv1.StatefulSet{ObjectMeta: namedMeta("bao")}, metav1.FinalizerOrphanDependents, 2 * time.Minute, false},
	} {
		t.Run(name, func(t *testing.T) {
			rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}, test.object)
			rc.now = func() time.Time { return time.Now().Add(test.age) }
			rc.leaveTerminating(t, test.object, test.finalizer)
			must.Succeed(t, rc.prerequisites().reconcile(t.Context()))
			if !test.wantReported {
				rc.expectCondition(t, v1alpha1.ConditionPrerequisitesMet, metav1.ConditionTrue, reasonPrerequisitesMet)
				return
			}
			rc.summarizeStatus(nil)
			rc.expectCondition(t, v1alpha1.ConditionReady, metav1.ConditionFalse, reasonObjectTerminating, test.object.GetName(), test.finalizer)
		})
	}
}

func TestFinalizerOfKubernetesIsNeverOfferedForRemoval(t *testing.T) {
	for finalizer, wantCommand := range map[string]bool{
		"service.kubernetes.io/load-balancer-cleanup":             false,
		"snapshot.storage.kubernetes.io/pvc-as-source-protection": false,
		"example.net/a": true,
	} {
		message := describeFinalizer("Service", &corev1.Service{ObjectMeta: namedMeta("bao")}, finalizer)
		if strings.Contains(message, "kubectl") != wantCommand {
			t.Errorf("the advice for %s is %q; want a command: %t", finalizer, message, wantCommand)
		}
	}
}

// volumeDeletions are the ways in which a PVC becomes unusable while a pod still mounts it.
var volumeDeletions = map[string]func(*testing.T, *testReconciliation, *corev1.PersistentVolumeClaim){
	"terminating PVC": func(t *testing.T, rc *testReconciliation, pvc *corev1.PersistentVolumeClaim) {
		rc.leaveTerminating(t, pvc, "kubernetes.io/pvc-protection")
	},
	"missing PVC": func(t *testing.T, rc *testReconciliation, pvc *corev1.PersistentVolumeClaim) {
		must.Succeed(t, rc.client.Delete(t.Context(), pvc))
	},
	"missing PV": func(t *testing.T, rc *testReconciliation, pvc *corev1.PersistentVolumeClaim) {
		pvc.Status.Phase = corev1.ClaimLost
		must.Succeed(t, rc.client.Status().Update(t.Context(), pvc))
	},
}

func TestDeletedDataVolumeIsReported(t *testing.T) {
	for name, deleteVolume := range volumeDeletions {
		t.Run(name, func(t *testing.T) {
			f := newNodeFixture(t, &v1alpha1.OpenBaoCluster{})
			f.pod.Status.Phase = corev1.PodRunning
			must.Succeed(t, f.client.Status().Update(t.Context(), f.pod))
			reconcile := func() {
				must.Succeed(t, f.refreshWorkloads(t.Context()))
				must.Succeed(t, f.reconcileStorage(t.Context(), f.observed.workloadState))
			}
			reconcile()
			f.expectCondition(t, v1alpha1.ConditionStorageReady, metav1.ConditionTrue, reasonVolumesReady)

			deleteVolume(t, f.testReconciliation, f.pvc)
			reconcile()
			f.expectCondition(t, v1alpha1.ConditionStorageReady, metav1.ConditionFalse, reasonVolumeDeleted, f.pvc.Name)

			f.leaveTerminating(t, f.pod, "example.net/a") // The replacement has started.
			reconcile()
			f.expectCondition(t, v1alpha1.ConditionStorageReady, metav1.ConditionTrue, reasonVolumesReady)
		})
	}
}

func TestDeletedSnapshotVolumeIsReportedAndRefilled(t *testing.T) {
	for name, deleteVolume := range volumeDeletions {
		t.Run(name, func(t *testing.T) {
			f, pvc := newBackupFixture(t), &corev1.PersistentVolumeClaim{ObjectMeta: namedMeta("backups")}
			version := f.setKeyVersion(1, "100")
			f.backUp(version)
			f.exists(t, pvc)
			deleteVolume(t, f.testReconciliation, pvc)
			f.reconcile()
			f.expectVersions(1, 0)
			f.expectCondition(t, v1alpha1.ConditionSnapshotsReady, metav1.ConditionFalse, reasonStoreUnavailable, pvc.Name)

			if f.exists(t, pvc) {
				pvc.Finalizers = nil
				must.Succeed(t, f.client.Update(t.Context(), pvc))
				must.Succeed(t, client.IgnoreNotFound(f.client.Delete(t.Context(), pvc)))
			}
			must.Succeed(t, f.client.Create(t.Context(), &corev1.PersistentVolumeClaim{ObjectMeta: namedMeta("backups")}))
			f.backUp(version)
			f.expectVersions(1, 1)
			f.expectCondition(t, v1alpha1.ConditionSnapshotsReady, metav1.ConditionTrue, reasonSnapshotSucceeded)
		})
	}
}
