package openbaocluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/onsi/gomega"
	"github.com/openbao/openbao/api/v2"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// The golden logs in testdata/logs record both the mutations and their order.

func namedMeta(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "keys", Name: name, UID: types.UID("uid-" + name)}
}

// exists reloads object and reports whether it was found.
func (rc *testReconciliation) exists(t *testing.T, object client.Object) bool {
	t.Helper()
	err := rc.client.Get(t.Context(), client.ObjectKeyFromObject(object), object)
	if client.IgnoreNotFound(err) != nil {
		t.Fatal(err)
	}
	return err == nil
}

// nodeFixture is a cluster with the leader bao-0 and the observed objects of the voter bao-1.
type nodeFixture struct {
	*testReconciliation
	pod *corev1.Pod
	pvc *corev1.PersistentVolumeClaim
	pv  *corev1.PersistentVolume
}

func newNodeFixture(t *testing.T, c *v1alpha1.OpenBaoCluster, objects ...client.Object) nodeFixture {
	t.Helper()
	f := nodeFixture{
		pod: &corev1.Pod{ObjectMeta: namedMeta("bao-1")},
		pvc: &corev1.PersistentVolumeClaim{ObjectMeta: namedMeta("data-bao-1"), Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "pv"}},
		pv:  &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv"}},
	}
	f.pv.Spec.ClaimRef = &corev1.ObjectReference{UID: f.pvc.UID}
	f.pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	f.testReconciliation = newTestReconciliation(t, c, append(objects, f.pod, f.pvc)...)
	if err := errors.Join(f.client.Create(t.Context(), f.pv), f.refreshWorkloads(t.Context())); err != nil {
		t.Fatal(err)
	}
	f.observed.raft = &api.AutopilotState{Leader: "bao-0"}
	return f
}

func respondWith(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }
}

func newOperatorInit(t *testing.T, objects ...client.Object) *testReconciliation {
	t.Helper()
	c := &v1alpha1.OpenBaoCluster{}
	c.Spec.Init.Mode = v1alpha1.InitOperator
	rc := newTestReconciliation(t, c, append(objects, &corev1.ConfigMap{ObjectMeta: namedMeta("bao-initialize")})...)
	c.Status.Initialized, rc.initPhase = false, initNewCluster
	rc.now = metav1.Unix(0, 0).UTC
	return rc
}

// The root token is stored even if the controller shuts down during sys/init and the first attempt to
// create the Secret fails.
func TestOperatorInitStoresRootToken(t *testing.T) {
	g, rc := gomega.NewWithT(t), newOperatorInit(t)
	ctx, readLog := captureLog(t)
	interrupted, cancel := context.WithCancel(ctx)
	defer cancel()
	var initialized, createFailed atomic.Bool
	writes := rc.recordOpenBaoWrites(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/sys/init" && r.Method != http.MethodGet {
			initialized.Store(true)
			cancel()
			_, _ = fmt.Fprintf(w, `{"root_token":%q}`, secretCanary)
			return
		}
		_, _ = fmt.Fprintf(w, `{"initialized":%t,"cluster_id":"id"}`, initialized.Load())
	})
	rc.writer.Client = interceptor.NewClient(rc.client.(client.WithWatch), interceptor.Funcs{
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, options ...client.CreateOption) error {
			if !createFailed.Swap(true) {
				return apierrors.NewServiceUnavailable("injected")
			}
			return c.Create(ctx, o, options...)
		},
	})

	g.Expect(rc.initializer().reconcile(interrupted)).To(gomega.Succeed())
	secret := &corev1.Secret{ObjectMeta: namedMeta("bao-root-token")}
	g.Expect(rc.exists(t, secret)).To(gomega.BeTrue())
	g.Expect(string(secret.Data[rootTokenKey])).To(gomega.Equal(secretCanary))
	g.Expect(secret.OwnerReferences).To(gomega.BeEmpty())
	g.Expect(rc.cluster.Status.Initialized).To(gomega.BeFalse())

	g.Expect(rc.initializer().reconcile(ctx)).To(gomega.Succeed())
	g.Expect(rc.cluster.Status.Initialized).To(gomega.BeTrue())
	for _, write := range writes()[1:] {
		g.Expect(write.path).NotTo(gomega.Equal("/v1/sys/init"))
		g.Expect(write.token).To(gomega.Equal(secretCanary))
	}
	goldentest.Check(t, "testdata/logs/operator-init.txt", readLog())
}

func TestOperatorInitStopsOnConflictingState(t *testing.T) {
	for _, test := range []struct {
		reason, initStatus string
		objects            []client.Object
	}{
		{reasonRootTokenLost, `{"initialized":true}`, nil},
		{reasonDataLost, `{"initialized":false}`, []client.Object{&corev1.Secret{ObjectMeta: namedMeta("bao-root-token")}}},
	} {
		t.Run(test.reason, func(t *testing.T) {
			g, rc := gomega.NewWithT(t), newOperatorInit(t, test.objects...)
			ctx, readLog := captureLog(t)
			writes := rc.recordOpenBaoWrites(t, respondWith(test.initStatus))
			g.Expect(rc.initializer().reconcile(ctx)).To(gomega.Succeed())
			rc.expectCondition(t, v1alpha1.ConditionInitialized, metav1.ConditionFalse, test.reason)
			g.Expect(writes()).To(gomega.BeEmpty())
			g.Expect(readLog()).To(gomega.BeEmpty())
		})
	}
}

func TestNullInRequestDataBlocksSelfInit(t *testing.T) {
	g, rc := gomega.NewWithT(t), newTestReconciliation(t, &v1alpha1.OpenBaoCluster{})
	rc.cluster.Spec.Init.Requests = []v1alpha1.InitRequest{{Name: "oidc", Data: &apiextensionsv1.JSON{Raw: []byte(`{"ttl":null}`)}}}
	rc.cluster.Status.Initialized = false
	g.Expect(rc.client.Update(t.Context(), rc.cluster)).To(gomega.Succeed())
	rc.stubToken()
	g.Expect(rc.runSteps(t.Context())).To(gomega.Succeed())
	rc.expectCondition(t, v1alpha1.ConditionInitialized, metav1.ConditionFalse, reasonSpecInvalid, "oidc", "data.ttl")
	g.Expect(rc.exists(t, &appsv1.StatefulSet{ObjectMeta: namedMeta("bao")})).To(gomega.BeFalse())
}

func TestRemovePeerMarksPVCFirst(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, &v1alpha1.OpenBaoCluster{})
	ctx, readLog := captureLog(t)
	writes := f.recordOpenBaoWrites(t, respondWith(`{"data":{"servers":{"bao-0":{}}}}`))
	step := decide.Step{Action: decide.RemovePeer, Ordinal: 1}

	// If the PVC cannot be marked because it changed, the peer is not removed.
	g.Expect(f.writer.Annotate(t.Context(), f.observed.pvcs[f.pvc.Name], "changed", "yes")).To(gomega.Succeed())
	g.Expect(f.membership().reconcile(ctx, step)).To(gomega.MatchError(apierrors.IsConflict, "IsConflict"))
	g.Expect(writes()).To(gomega.BeEmpty())

	g.Expect(f.refreshWorkloads(ctx)).To(gomega.Succeed())
	g.Expect(f.membership().reconcile(ctx, step)).To(gomega.Succeed())
	want := recordedWrite{pod: "bao-0", path: "/v1/sys/storage/raft/remove-peer", body: `{"server_id":"bao-1"}`}
	g.Expect(writes()).To(gomega.ConsistOf(want))
	g.Expect(f.exists(t, f.pvc)).To(gomega.BeTrue())
	g.Expect(f.pvc.Annotations).To(gomega.HaveKey(AnnotationReplace))
	goldentest.Check(t, "testdata/logs/remove-peer.txt", readLog())
}

func TestRemovePeerOutlastsOutdatedAutopilotState(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, &v1alpha1.OpenBaoCluster{})
	var reads atomic.Int32
	f.recordOpenBaoWrites(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && reads.Add(1) <= 2 {
			respondWith(`{"data":{"servers":{"bao-0":{},"bao-1":{}}}}`)(w, r)
		} else {
			respondWith(`{"data":{"servers":{"bao-0":{}}}}`)(w, r)
		}
	})
	g.Expect(f.membership().removePeer(t.Context(), "bao-1")).To(gomega.Succeed())
	state, err := f.connector().readAutopilotState(t.Context(), f.observed, "bao-0")
	g.Expect(err).To(gomega.Succeed())
	g.Expect(state.Servers).NotTo(gomega.HaveKey("bao-1"))
}

func TestRemovePeerReportsWhyItCannotConfirmRemoval(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, &v1alpha1.OpenBaoCluster{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var reads atomic.Int32
	f.recordOpenBaoWrites(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			respondWith(`{}`)(w, r)
			return
		}
		if reads.Add(1) > 1 {
			cancel()
		}
		w.WriteHeader(http.StatusForbidden)
	})
	g.Expect(f.membership().removePeer(ctx, "bao-1")).To(gomega.MatchError(isUnauthorized, "isUnauthorized"))
	g.Expect(reads.Load()).To(gomega.BeNumerically(">", 1))
}

func TestStepDownUsesLoginToken(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, &v1alpha1.OpenBaoCluster{})
	ctx, readLog := captureLog(t)
	writes := f.recordOpenBaoWrites(t, respondWith(`{"auth":{"client_token":"`+secretCanary+`"}}`))
	g.Expect(f.membership().reconcile(ctx, decide.Step{Action: decide.StepDown})).To(gomega.Succeed())
	g.Expect(writes()).To(gomega.HaveLen(2))
	g.Expect(writes()[1]).To(gomega.Equal(recordedWrite{pod: "bao-0", path: "/v1/sys/step-down", token: secretCanary}))
	goldentest.Check(t, "testdata/logs/step-down.txt", readLog())
}

func TestDeniedOpenBaoWriteIsNotLoggedAsSuccess(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, &v1alpha1.OpenBaoCluster{})
	ctx, readLog := captureLog(t)
	f.recordOpenBaoWrites(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
	g.Expect(f.connector().stepDown(ctx, f.observed, "bao-0")).To(gomega.MatchError(isUnauthorized, "isUnauthorized"))
	g.Expect(f.membership().removePeer(ctx, "bao-1")).To(gomega.MatchError(isUnauthorized, "isUnauthorized"))
	g.Expect(readLog()).To(gomega.BeEmpty())
}

func TestDeleteVolumeDeletesPVCThenPod(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, &v1alpha1.OpenBaoCluster{})
	ctx, readLog := captureLog(t)
	for range 2 { // The second attempt changes and logs nothing.
		g.Expect(f.membership().reconcile(ctx, decide.Step{Action: decide.DeleteVolume, Ordinal: 1})).To(gomega.Succeed())
	}
	g.Expect(f.exists(t, f.pvc)).To(gomega.BeFalse())
	g.Expect(f.exists(t, f.pod)).To(gomega.BeFalse())
	g.Expect(f.exists(t, f.pv)).To(gomega.BeTrue())
	g.Expect(f.pv.Spec.PersistentVolumeReclaimPolicy).To(gomega.Equal(corev1.PersistentVolumeReclaimDelete))
	goldentest.Check(t, "testdata/logs/delete-volume.txt", readLog())
}

func TestDeleteVolumeRetainsPVBoundToAnotherPVC(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, &v1alpha1.OpenBaoCluster{})
	f.pv.Spec.ClaimRef.UID = "other"
	g.Expect(f.client.Update(t.Context(), f.pv)).To(gomega.Succeed())
	g.Expect(f.deleteVolumeAndPod(t.Context(), f.observed.workloadState, f.pod.Name)).To(gomega.Succeed())
	g.Expect(f.exists(t, f.pv)).To(gomega.BeTrue())
	g.Expect(f.pv.Spec.PersistentVolumeReclaimPolicy).To(gomega.Equal(corev1.PersistentVolumeReclaimRetain))
}

func TestFinalizationDeletesOwnedDataAfterPodsStop(t *testing.T) {
	c := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Finalizers: []string{finalizer}, DeletionTimestamp: new(metav1.Now())}}
	c.Spec.DeletionPolicy = v1alpha1.DeletionDeleteVolumes
	c.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: "external"}
	owned := []client.Object{
		&appsv1.StatefulSet{ObjectMeta: namedMeta("bao")},
		&corev1.Secret{ObjectMeta: namedMeta("bao-ca")},
		&corev1.Secret{ObjectMeta: namedMeta("bao-root-token"), Data: map[string][]byte{rootTokenKey: []byte(secretCanary)}},
	}
	g, f := gomega.NewWithT(t), newNodeFixture(t, c, owned...)
	ctx, readLog := captureLog(t)
	external := &corev1.Secret{ObjectMeta: namedMeta("external")}
	g.Expect(f.client.Create(ctx, external)).To(gomega.Succeed())

	g.Expect(f.reconcileDelete(ctx)).To(gomega.BeTrue())
	g.Expect(f.exists(t, f.pvc)).To(gomega.BeTrue(), "the PVC was deleted while its pod was running")

	g.Expect(f.client.Delete(ctx, f.pod)).To(gomega.Succeed())
	g.Expect(f.reconcileDelete(ctx)).To(gomega.BeTrue())
	for _, object := range slices.Concat(owned, []client.Object{f.pvc, c}) {
		g.Expect(f.exists(t, object)).To(gomega.BeFalse(), "%T %s was not deleted", object, object.GetName())
	}
	g.Expect(f.exists(t, external)).To(gomega.BeTrue(), "the user's TLS Secret was deleted")
	goldentest.Check(t, "testdata/logs/finalization.txt", readLog())
}

func TestWriterLogsChangesWithoutSecretData(t *testing.T) {
	g, rc := gomega.NewWithT(t), newTestReconciliation(t, &v1alpha1.OpenBaoCluster{})
	ctx, readLog := captureLog(t)
	secret := &corev1.Secret{ObjectMeta: namedMeta(render.RootTokenSecretName(rc.cluster))}
	for _, value := range []string{"initial", "initial", secretCanary, secretCanary} {
		data := map[string][]byte{rootTokenKey: []byte(value)}
		g.Expect(rc.applySecret(ctx, secret.Name, corev1.SecretTypeOpaque, data, nil)).To(gomega.Succeed())
	}
	g.Expect(rc.exists(t, secret)).To(gomega.BeTrue())
	g.Expect(rc.writer.Merge(ctx, secret, map[string]any{"stringData": map[string]any{"key": secretCanary}})).To(gomega.Succeed())
	goldentest.Check(t, "testdata/logs/secret.txt", readLog())
}

func TestOnlyModifiedPolicyIsRestored(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, &v1alpha1.OpenBaoCluster{Spec: v1alpha1.OpenBaoClusterSpec{ReconcilePolicies: true}})
	ctx, readLog := captureLog(t)
	policies := f.managedPolicies()
	policies[snapshotPolicyName] = "modified"
	writes := f.recordOpenBaoWrites(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"data":{"policy":%q}}`, policies[r.URL.Path[len("/v1/sys/policies/acl/"):]])
	})
	f.policies().reconcile(ctx)
	f.expectCondition(t, v1alpha1.ConditionPoliciesReady, metav1.ConditionTrue, reasonPoliciesVerified)
	g.Expect(writes()).To(gomega.HaveLen(1))
	g.Expect(writes()[0].path).To(gomega.Equal("/v1/sys/policies/acl/" + snapshotPolicyName))
	goldentest.Check(t, "testdata/logs/restore-policy.txt", readLog())
}

func TestAutopilotUpdateIsLogged(t *testing.T) {
	g, f := gomega.NewWithT(t), newNodeFixture(t, &v1alpha1.OpenBaoCluster{Spec: v1alpha1.OpenBaoClusterSpec{Replicas: 3}})
	ctx, readLog := captureLog(t)
	writes := f.recordOpenBaoWrites(t, respondWith(`{"data":{"min_quorum":3}}`))
	for _, replicas := range []int32{3, 5} { // Only the second value differs from OpenBao's.
		f.cluster.Spec.Replicas = replicas
		g.Expect(f.reconcileAutopilot(ctx, f.connector(), f.observed)).To(gomega.Succeed())
	}
	g.Expect(writes()).To(gomega.HaveLen(1))
	goldentest.Check(t, "testdata/logs/autopilot.txt", readLog())
}
