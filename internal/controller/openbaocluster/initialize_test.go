package openbaocluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// The final output of OpenBao 2.6.2 and 2.7.2 when a self-initialization request fails, and on
// every later start.
const (
	firstStartLog = `2026-12-19T19:05:45.232Z [INFO]  expiration: revoked lease: lease_id=auth/token/root/h9631
2026-12-19T19:05:45.232Z [ERROR] failed to initialize:
  error=
  | initialize.[baokms (0)]: request.[misspelled (1)]: failed to evaluate request: 1 error occurred:
  | \t* unsupported path
  | 
  
initialize.[baokms (0)]: request.[misspelled (1)]: failed to evaluate request: 1 error occurred:
	* unsupported path


`
	laterStartLog = `2026-12-19T19:05:45.538Z [INFO]  core: stored unseal keys supported, attempting fetch
2026-12-19T19:05:45.538Z [ERROR] error unsealing core: error="unseal with stored key failed: self-initialization failed: refusing to unseal"
==> OpenBao core was shut down
`
)

func TestParseSelfInitFailure(t *testing.T) {
	for text, want := range map[string]*v1alpha1.InitializationFailure{
		"":                     nil,
		"signal: terminated\n": nil,
		firstStartLog:          {Request: "misspelled", Message: "failed to evaluate request: 1 error occurred: * unsupported path"},
		laterStartLog:          {Message: "self-initialization failed"},
		"2026-12-19T19:05:45.232Z [ERROR] failed to initialize: error=\"disk full\"\n": {Message: `failed to initialize: error="disk full"`},
	} {
		if got := parseSelfInitFailure(newCrashedPod(text)); !reflect.DeepEqual(got, want) {
			t.Errorf("parseSelfInitFailure(%q) = %+v, want %+v", text, got, want)
		}
	}
}

func newCrashedPod(message string) *corev1.Pod {
	return &corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
		Name:                 render.ContainerName,
		LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Message: message}},
	}}}}
}

func TestFailedInitRequestIsReportedAcrossRestarts(t *testing.T) {
	rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{})
	rc.cluster.Status.Initialized, rc.initPhase = false, initNewCluster
	for _, output := range []string{firstStartLog, laterStartLog, ""} {
		rc.cluster.Status.Conditions = nil // The result must not depend on the previous condition.
		rc.observed.pods = map[string]*corev1.Pod{"bao-0": newCrashedPod(output)}
		if err := rc.initializer().reconcile(t.Context()); err != nil {
			t.Fatal(err)
		}
		rc.expectCondition(t, v1alpha1.ConditionInitialized, metav1.ConditionFalse, reasonInitializationFailed, "misspelled")
	}
}

// The condition explains the wait even before a pod exists, and stops reporting a failure once a
// retry is requested.
func TestInitializedConditionReportsProgress(t *testing.T) {
	failed := corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
		Name:  render.ContainerName,
		State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Message: firstStartLog}},
	}}}
	readyStatus := corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}
	for _, test := range []struct {
		name       string
		pods       map[string]*corev1.Pod
		replace    string
		reason     string
		wantDetail string
	}{
		{"pod rejected by quota", nil, "", reasonInitializing, "0 of 1"},
		{"pod blocked by firewall", map[string]*corev1.Pod{"bao-0": {Status: readyStatus}}, "", reasonInitializing,
			"https://bao-0.bao-internal.keys.svc:8200/v1/sys/health"},
		{"request failed", map[string]*corev1.Pod{"bao-0": {Status: failed}}, "", reasonInitializationFailed, "annotate pvc data-bao-0"},
		{"retry requested", map[string]*corev1.Pod{"bao-0": {Status: failed}}, "yes", reasonInitializing, "empty volume"},
	} {
		t.Run(test.name, func(t *testing.T) {
			pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{
				Name:        "data-bao-0",
				Annotations: map[string]string{AnnotationReplace: test.replace},
			}}
			rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{}, pvc)
			_, rc.tls.data = issueCertificate(t)
			rc.dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("i/o timeout") }
			rc.cluster.Status.Initialized, rc.initPhase, rc.observed.pods = false, initNewCluster, test.pods
			rc.observed.voters = &appsv1.StatefulSet{
				ObjectMeta: metav1.ObjectMeta{Name: "bao"},
				Spec:       appsv1.StatefulSetSpec{Replicas: new(int32(1))},
			}
			rc.observed.pvcs = map[string]*corev1.PersistentVolumeClaim{pvc.Name: pvc}
			rc.markFalse(v1alpha1.ConditionInitialized, reasonSecretMissing, "")
			if test.replace != "" {
				rc.initializer().recordInitFailure(&v1alpha1.InitializationFailure{Request: "misspelled"})
			}
			if err := rc.initializer().reconcile(t.Context()); err != nil && test.replace == "" {
				t.Fatal(err)
			}
			rc.expectCondition(t, v1alpha1.ConditionInitialized, metav1.ConditionFalse, test.reason, test.wantDetail)
			if failure := rc.cluster.Status.InitializationFailure; (failure != nil) != (test.reason == reasonInitializationFailed) {
				t.Errorf("status.initializationFailure = %+v, which does not match reason %s", failure, test.reason)
			}
		})
	}
}

// The condition must not suggest deleting the PVCs while one of them may hold data.
func TestVolumesUninitializedRequiresAllVolumesEmpty(t *testing.T) {
	for secondHasData, want := range map[bool]string{false: reasonVolumesUninitialized, true: reasonInitializing} {
		rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{})
		rc.cluster.Status.Initialized = false
		rc.stubOpenBao(t, func(pod string) string {
			return fmt.Sprintf(`{"initialized":%t,"sealed":true}`, pod == "bao-1" && secondHasData)
		})
		rc.observed.pods = map[string]*corev1.Pod{"bao-0": {}, "bao-1": {}}
		rc.observed.voters = &appsv1.StatefulSet{Spec: appsv1.StatefulSetSpec{Replicas: new(int32(2))}}
		rc.initPhase = initExistingData
		if err := rc.initializer().reconcile(t.Context()); err != nil {
			t.Fatal(err)
		}
		rc.expectCondition(t, v1alpha1.ConditionInitialized, metav1.ConditionFalse, want)
	}
}

// Correcting a wrong image restarts the first pod, unless it is running: interrupting
// initialization would make its volume unusable.
func TestSpecChangeBeforeInitRestartsOnlyStoppedPod(t *testing.T) {
	for running, want := range map[*corev1.ContainerStateRunning]decide.Action{nil: decide.Restart, {}: decide.NoAction} {
		rc := newTestReconciliation(t, &v1alpha1.OpenBaoCluster{})
		rc.initPhase = initNewCluster
		rc.observed.voters = &appsv1.StatefulSet{
			Spec:   appsv1.StatefulSetSpec{Replicas: new(int32(1))},
			Status: appsv1.StatefulSetStatus{UpdateRevision: "new"},
		}
		rc.observed.pods = map[string]*corev1.Pod{
			"bao-0": {Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
				Name:  render.ContainerName,
				State: corev1.ContainerState{Running: running},
			}}}},
		}
		rc.observed.pvcs = map[string]*corev1.PersistentVolumeClaim{"data-bao-0": {}}
		if got := rc.rolloutPlanner().nextStepBeforeInit(); got.Action != want {
			t.Errorf("running = %t: step = %+v, want action %q", running != nil, got, want)
		}
	}
}
