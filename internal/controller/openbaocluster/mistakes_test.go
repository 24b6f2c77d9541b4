package openbaocluster

import (
	"bytes"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/openbao/openbao/api/v2"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/testutil/must"
)

func TestDeletedCAIsRecoveredInsteadOfReplaced(t *testing.T) {
	for _, isTemporaryCARequested := range []bool{false, true} {
		f := newBackupFixture(t)
		f.cluster.Spec.Snapshots = nil
		leader, err := f.connector().newClient("bao-0", time.Minute)
		must.Succeed(t, err)
		reconcile := func() []byte {
			tls, err := newTLSReconciler(f.clusterScope, workloadState{}).reconcile(t.Context())
			must.Succeed(t, err)
			_, err = f.backups().reconcileCABackup(t.Context(), leader)
			must.Succeed(t, err)
			return tls.data[certs.CA]
		}
		original := reconcile()
		must.Succeed(t, f.client.DeleteAllOf(t.Context(), &corev1.Secret{}, client.InNamespace(f.cluster.Namespace)))
		if isTemporaryCARequested {
			f.cluster.Annotations = map[string]string{annotationTemporaryCA: "yes"}
		}
		if isOriginal := bytes.Equal(reconcile(), original); isOriginal == isTemporaryCARequested {
			t.Errorf("with the request = %t, the nodes are verified with the original CA = %t", isTemporaryCARequested, isOriginal)
		}
		f.cluster.Annotations = nil
		if !bytes.Equal(reconcile(), original) {
			t.Errorf("with the request = %t, the CA was not recovered", isTemporaryCARequested)
		}
		f.expectCondition(t, v1alpha1.ConditionTLSReady, metav1.ConditionTrue, reasonCertificateValid)
	}
}

func TestEvictionsAreBlockedOnlyIfVoterCouldNotStart(t *testing.T) {
	for name, test := range map[string]struct {
		change      func(*sealFixture)
		wantBlocked bool
	}{
		"healthy":              {func(*sealFixture) {}, false},
		"misspelled Secret":    {func(f *sealFixture) { f.cluster.Spec.Seal.Static.SecretName = "typo" }, false},
		"rejected rotation":    {func(f *sealFixture) { f.setKeys("new", "") }, false},
		"deleted Secret":       {func(f *sealFixture) { must.Succeed(f.t, f.client.Delete(f.t.Context(), f.secret)) }, true},
		"unusable certificate": {func(f *sealFixture) { f.tls.data[certs.Key] = []byte("invalid") }, true},
		"deleted credentials": {func(f *sealFixture) {
			f.cluster.Spec.Pods.EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: localReference}}}
		}, true},
		"deleted data volume": {func(f *sealFixture) {
			f.observed.pods = map[string]*corev1.Pod{"bao-0": {Status: corev1.PodStatus{Phase: corev1.PodRunning}}}
			f.observed.pvcs = map[string]*corev1.PersistentVolumeClaim{"data-bao-0": {Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimLost}}}
		}, true},
		"overwritten key": {func(f *sealFixture) {
			f.secret.Data["old"][0]++
			must.Succeed(f.t, f.client.Update(f.t.Context(), f.secret))
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newSealFixture(t)
			must.Succeed(t, f.writer.Apply(t.Context(), render.DisruptionBudget(f.cluster, render.DesiredState{BlockEvictions: !test.wantBlocked})))
			test.change(f)
			must.Succeed(t, f.client.Create(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("bao-tls"), Data: f.tls.data}))
			f.cluster.Spec.Paused = true
			_, err := f.reconcilePaused(t.Context(), f.observed.workloadState)
			must.Succeed(t, err)
			budget := &policyv1.PodDisruptionBudget{}
			must.Succeed(t, f.client.Get(t.Context(), client.ObjectKeyFromObject(f.cluster), budget))
			isBlocked := budget.Spec.MaxUnavailable.IntValue() == 0 && *budget.Spec.UnhealthyPodEvictionPolicy == policyv1.IfHealthyBudget
			if isBlocked != test.wantBlocked {
				t.Errorf("evictions are blocked = %t, want %t", isBlocked, test.wantBlocked)
			}
		})
	}
}

func TestLabelsAreRestoredOnlyOnRecordedVolumes(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{}
	c.Status.Members = []v1alpha1.RaftMember{{Name: "bao-0", ClaimUID: "0"}, {Name: "bao-1", ClaimUID: "replaced"}}
	rc := newTestReconciliation(t, c)
	for _, ordinal := range []string{"0", "1"} {
		pvc, pod := &corev1.PersistentVolumeClaim{ObjectMeta: namedMeta("data-bao-" + ordinal)}, &corev1.Pod{ObjectMeta: namedMeta("bao-" + ordinal)}
		pvc.Labels, pod.Labels, pod.Annotations = nil, nil, map[string]string{render.AnnotationRevision: "1"}
		if pvc.UID = "0"; ordinal == "1" {
			pvc.UID = "foreign"
		}
		must.Succeed(t, errors.Join(rc.client.Create(t.Context(), pvc), rc.client.Create(t.Context(), pod)))
	}
	must.Succeed(t, rc.refreshWorkloads(t.Context()))
	must.Succeed(t, rc.restoreSelectorLabels(t.Context(), rc.observed.workloadState))

	c.Status.Members = nil // Only the labels can now identify the objects.
	must.Succeed(t, rc.refreshWorkloads(t.Context()))
	if o := rc.observed; len(o.pvcs) != 1 || o.pvcs["data-bao-0"] == nil || len(o.pods) != 1 || o.pods["bao-0"] == nil {
		t.Errorf("labeled PVCs = %v and pods = %v, want only those of bao-0", o.pvcs, o.pods)
	}
}

func TestAvailableRequiresTheService(t *testing.T) {
	const leader = `{"initialized":true,"cluster_id":"original","data":{"leader":"bao-0","servers":{"bao-0":{"healthy":true}}}}`
	for response, want := range map[string]metav1.ConditionStatus{
		leader: metav1.ConditionTrue,
		`{"initialized":true,"cluster_id":"other"}`: metav1.ConditionFalse,
		"not OpenBao": metav1.ConditionFalse,
	} {
		rc := newDeployedReconciliation(t)
		rc.stubToken()
		rc.stubOpenBao(t, func(host string) string {
			if host == "bao" {
				return response
			}
			return leader
		})
		rc.setRaftStatus(rc.connector().observeRaft(t.Context(), rc.observed.workloadState), rc.tls, decide.Step{Converged: true})
		if got := findCondition(rc.cluster.Status.Conditions, v1alpha1.ConditionAvailable); got.Status != want {
			t.Errorf("the Service responds with %s: Available = %s (%s), want %s", response, got.Status, got.Message, want)
		}
	}
}

func TestServiceWithoutEndpointsIsNotProbed(t *testing.T) {
	rc := newDeployedReconciliation(t)
	rc.stubToken()
	rc.stubOpenBao(t, func(host string) string {
		if host == "bao" {
			t.Error("the controller sent a request that could only time out")
		}
		return `{"initialized":true,"cluster_id":"original","data":{"leader":"bao-0","servers":{"bao-0":{"healthy":true}}}}`
	})
	for _, pod := range rc.observed.pods {
		metav1.SetMetaDataLabel(&pod.ObjectMeta, render.LabelServing, "false")
	}
	rc.setRaftStatus(rc.connector().observeRaft(t.Context(), rc.observed.workloadState), rc.tls, decide.Step{Converged: true})
	rc.expectCondition(t, v1alpha1.ConditionAvailable, metav1.ConditionFalse, reasonServiceUnreachable, "no pod")
}

func TestAvailableRequiresAddressOfLoadBalancer(t *testing.T) {
	rc := newDeployedReconciliation(t)
	rc.stubToken()
	rc.stubOpenBao(t, func(string) string {
		return `{"initialized":true,"cluster_id":"original","data":{"leader":"bao-0","servers":{"bao-0":{"healthy":true}}}}`
	})
	rc.cluster.Spec.Service.Type = corev1.ServiceTypeLoadBalancer
	service := &corev1.Service{ObjectMeta: namedMeta("bao")}
	must.Succeed(t, rc.client.Get(t.Context(), client.ObjectKeyFromObject(service), service))
	observe := func() observedState {
		observed := rc.connector().observeRaft(t.Context(), rc.observed.workloadState)
		rc.setRaftStatus(observed, rc.tls, decide.Step{Converged: true})
		return observed
	}
	observed := observe()
	rc.expectCondition(t, v1alpha1.ConditionAvailable, metav1.ConditionFalse, reasonServiceUnreachable, "load balancer")

	// A later election must get its full time before any pod is restarted.
	meta.FindStatusCondition(rc.cluster.Status.Conditions, v1alpha1.ConditionAvailable).LastTransitionTime.Time = time.Now().Add(-time.Hour)
	observed.raft = nil
	for range 2 {
		if observed.membershipState(revisions{}, "").ElectionStalled {
			t.Error("an election that has just started counts as stalled")
		}
		rc.setRaftStatus(observed, rc.tls, decide.Step{})
	}

	service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.1"}}
	must.Succeed(t, rc.client.Status().Update(t.Context(), service))
	observe()
	rc.expectCondition(t, v1alpha1.ConditionAvailable, metav1.ConditionTrue, reasonHasLeader)
}

func TestDegradedDescribesEveryProblem(t *testing.T) {
	rc := newOfflineReconciliation(&v1alpha1.OpenBaoCluster{})
	rc.markFalse(v1alpha1.ConditionPoliciesReady, reasonApprovalMissing, "Approve it.")
	rc.markFalse(v1alpha1.ConditionSnapshotsReady, reasonStoreFull, "Expand it.")
	rc.summarizeStatus(errors.New("writing a Service"))
	rc.expectCondition(t, v1alpha1.ConditionDegraded, metav1.ConditionTrue, reasonFailed, "writing a Service", "Approve it.", "Expand it.")
}

func TestImageOfAnotherVersionBlocksFirstStart(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.Version, c.Spec.Image = "2.7.2", "openbao/openbao:2.5.0"
	problem, err := newTestReconciliation(t, c).initPlanner().checkPrerequisites(t.Context())
	if err != nil || problem == nil || !strings.Contains(problem.message, "2.5.0") {
		t.Errorf("checkPrerequisites() = %+v, %v; want a problem with the image", problem, err)
	}
}

func TestApprovalCoversPolicyWithUppercaseName(t *testing.T) {
	if approval := renderApprovalPolicy(map[string]string{"transit/Prod-EU": "text"}); !strings.Contains(approval, `"sys/policies/acl/transit/prod-eu"`) {
		t.Errorf("the approval does not have the path that OpenBao authorizes:\n%s", approval)
	}
}

func TestPolicyRetryDelay(t *testing.T) {
	badRequest := &api.ResponseError{StatusCode: http.StatusBadRequest}
	for err, want := range map[error]time.Duration{
		&api.ResponseError{StatusCode: http.StatusForbidden}: policyVerifyInterval,
		&api.ResponseError{StatusCode: http.StatusNotFound}:  policyVerifyInterval,
		errors.Join(errLoginFailed, badRequest):              policyVerifyInterval,
		badRequest:                                           policyRetryInterval,
		errors.New("connection refused"):                     policyRetryInterval,
	} {
		if got := policyRetryDelay(err); got != want {
			t.Errorf("policyRetryDelay(%v) = %v, want %v", err, got, want)
		}
	}
}

func TestPolicyVerificationExpiresWithoutLeader(t *testing.T) {
	for age, want := range map[time.Duration]metav1.ConditionStatus{time.Minute: metav1.ConditionTrue, time.Hour: metav1.ConditionUnknown} {
		rc := newOfflineReconciliation(&v1alpha1.OpenBaoCluster{Spec: v1alpha1.OpenBaoClusterSpec{ReconcilePolicies: true}})
		rc.cluster.Status.Policies = &v1alpha1.PoliciesStatus{LastVerified: new(metav1.NewTime(time.Now().Add(-age)))}
		rc.markTrue(v1alpha1.ConditionPoliciesReady, reasonPoliciesVerified, "")
		rc.policies().reconcile(t.Context())
		if got := findCondition(rc.cluster.Status.Conditions, v1alpha1.ConditionPoliciesReady); got.Status != want {
			t.Errorf("after %v: the condition is %s, want %s", age, got.Status, want)
		}
	}
}
