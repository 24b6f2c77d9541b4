package manager

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/test/framework/managertest"
)

// TestOpenBaoCluster covers the controller behavior that does not depend on OpenBao, and checks
// that config/openbao grants exactly the permissions that the controller uses. Behavior numbers
// refer to docs/design/openbao-cluster.md.
func TestOpenBaoCluster(t *testing.T) {
	t.Parallel()
	f := startClusterController(t)
	admins, seal := newAdminCASecret(t, "bao-admins"), newSecret("bao-seal", map[string][]byte{"2026": make([]byte, 32)})
	managertest.CreateObject(t, admins)
	managertest.CreateObject(t, seal)
	t.Run("parallel", func(t *testing.T) {
		for name, test := range map[string]func(*testing.T){
			"prerequisites and creation order": f.testCreationOrder,
			"external certificate":             testExternalCertificate,
			"single pod before initialization": testSinglePodBeforeInit,
			"volume lifecycle":                 testVolumeLifecycle,
			"progress deadline":                testProgressDeadline,
			"obsolete objects":                 testObsoleteObjects,
			"foreign PVC":                      testForeignPVC,
			"lost status":                      testLostStatus,
			"ownership conflict":               testOwnershipConflict,
		} {
			t.Run(name, func(t *testing.T) { t.Parallel(); test(t) })
		}
	})
	token := createMetricsToken(t, "openbao-scraper", true)
	managertest.Eventually(t, func(g gomega.Gomega) {
		status, _ := scrapeMetrics(g, f.metrics, token)
		// The metrics reader role exists only if a manager test has already applied it.
		g.Expect(status).To(gomega.BeElementOf(http.StatusOK, http.StatusForbidden))
	})
	used := map[string]bool{}
	for _, e := range f.RecordedRequests() {
		used[e.String()] = true
		if e.Status == http.StatusForbidden && e.Resource != "persistentvolumeclaims" || e.Status == http.StatusUnauthorized {
			t.Errorf("%s was denied with status %d", e, e.Status)
		}
	}
	granted := managertest.GrantedPermissions(t, "openbao/role.yaml")
	for permission := range used {
		delete(granted, permission)
	}
	// Events are patched only when a step fails repeatedly, which requires a running OpenBao.
	delete(granted, openbaoNamespace+" events.k8s.io/events patch")
	// Tokens are requested only to log in to a running OpenBao.
	delete(granted, openbaoNamespace+" /serviceaccounts/token create")
	// Jobs are deleted by backup retries and restores, which the node tests cover.
	delete(granted, openbaoNamespace+" batch/jobs delete")
	if len(granted) > 0 {
		t.Errorf("config/openbao/role.yaml grants unused permissions: %q", slices.Sorted(maps.Keys(granted)))
	}
}

// newAdminCASecret returns a Secret with a CA for administrator client certificates.
func newAdminCASecret(t *testing.T, name string) *corev1.Secret {
	ca, _, err := certs.EnsureCA(nil, certs.RotationRequest{}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return newSecret(name, map[string][]byte{"ca.crt": ca[certs.Cert]})
}

// testCreationOrder checks that the controller reports each missing prerequisite and creates
// nothing until all are met. It then creates the StatefulSets last (behaviors 2 and 3).
func (f *clusterController) testCreationOrder(t *testing.T) {
	c := createCluster(t, "ordered", managertest.Fields{"storage": managertest.Fields{"size": "1Gi", "storageClassName": "ordered"},
		"seal": managertest.Fields{"static": managertest.Fields{"secretName": "ordered-seal", "key": "1"}}, "init": managertest.Fields{"adminCASecretName": "ordered-admins"}})
	const adminField, sealField = "spec.init.adminCASecretName", "spec.seal.static.secretName"
	var previousMessage string
	for _, step := range []struct {
		reason  string
		details []string
		next    client.Object
	}{
		{"SecretMissing", []string{"ordered-seal", sealField}, newSecret("ordered-seal", map[string][]byte{"2": {1}})},
		{"SecretInvalid", []string{sealField, "1"}, newSecret("ordered-seal", map[string][]byte{"1": {1}})},
		{"SecretInvalid", []string{sealField, "32"}, newSecret("ordered-seal", map[string][]byte{"1": make([]byte, 32)})},
		{"SecretMissing", []string{"ordered-admins", adminField}, newSecret("ordered-admins", nil)},
		{"SecretInvalid", []string{"ordered-admins", adminField, "ca.crt"}, newSecret("ordered-admins", map[string][]byte{"ca.crt": {1}})},
		{"SecretInvalid", []string{"ordered-admins", adminField, "ca.crt", "certificate"}, newAdminCASecret(t, "ordered-admins")},
		{"StorageClassMissing", []string{"ordered", "spec.storage.storageClassName"}, newStorageClass("ordered", false)},
	} {
		waitForCondition(t, c, v1alpha1.ConditionInitialized, "False "+step.reason, step.details...)
		waitForCondition(t, c, v1alpha1.ConditionDegraded, "True "+step.reason, step.details...)
		message := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionDegraded).Message
		if message == previousMessage {
			t.Errorf("two different problems have the same message %q", message)
		}
		previousMessage = message
		if got := listOwnedKinds(t, c.Name); len(got) > 0 {
			t.Errorf("%s %s: got objects %s, want none", step.reason, step.details, got)
		}
		createOrUpdate(t, step.next)
		managertest.DeleteOnCleanup(t, step.next)
	}
	waitForCondition(t, c, v1alpha1.ConditionInitialized, "False Initializing")
	f.mu.Lock()
	defer f.mu.Unlock()
	const want = "secrets secrets configmaps configmaps configmaps services services " +
		"serviceaccounts serviceaccounts serviceaccounts poddisruptionbudgets networkpolicies networkpolicies statefulsets statefulsets"
	if got := strings.Join(f.created, " "); got != want {
		t.Errorf("creation order:\n%s\nwant:\n%s", got, want)
	}
}

// testExternalCertificate checks that the controller creates nothing until the user-provided
// certificate is valid (behavior 2).
func testExternalCertificate(t *testing.T) {
	c := createCluster(t, "external", managertest.Fields{"tls": managertest.Fields{"mode": "Secret", "secretName": "external-cert"}})
	waitForCondition(t, c, v1alpha1.ConditionTLSReady, "False SecretMissing", "external-cert", "spec.tls.secretName")
	ca, _, err := certs.EnsureCA(nil, certs.RotationRequest{}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issueCertificate := func(name string) map[string][]byte {
		servingData, err := certs.EnsureServing(nil, ca, []string{name}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return servingData
	}
	external := newSecret("external-cert", issueCertificate("another.name"))
	createOrUpdate(t, external)
	managertest.DeleteOnCleanup(t, external)
	waitForCondition(t, c, v1alpha1.ConditionTLSReady, "False SecretInvalid", "external."+openbaoNamespace+".svc")
	if got := listOwnedKinds(t, c.Name); len(got) > 0 {
		t.Errorf("got objects %s, want none without a valid certificate", got)
	}
	createOrUpdate(t, newSecret("external-cert", issueCertificate("external."+openbaoNamespace+".svc")))
	waitForCondition(t, c, v1alpha1.ConditionTLSReady, "True CertificateValid")
	waitForCondition(t, c, v1alpha1.ConditionInitialized, "False Initializing")
	if current := managertest.GetObject(t, external); len(current.Labels) > 0 || len(current.ManagedFields) != 1 {
		t.Errorf("controller modified the user-provided Secret: %+v", current.ObjectMeta)
	}
}

// testSinglePodBeforeInit checks that an uninitialized cluster keeps exactly one pod when the
// StatefulSet is scaled, the image is corrected, or initialization is retried (behavior 1).
func testSinglePodBeforeInit(t *testing.T) {
	c := createCluster(t, "one", managertest.Fields{"readReplicas": managertest.Fields{"replicas": 2}})
	waitForCondition(t, c, v1alpha1.ConditionInitialized, "False Initializing", "one-0")
	set := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: "one"}}
	pods := func(g gomega.Gomega) []corev1.Pod {
		all := &corev1.PodList{}
		g.Expect(managertest.Env.Client.List(t.Context(), all, client.InNamespace(openbaoNamespace),
			client.MatchingLabels{render.LabelCluster: "one"})).To(gomega.Succeed())
		return all.Items
	}
	managertest.MergePatch(t, set, `{"spec":{"replicas":3}}`)
	var first corev1.Pod
	managertest.MergePatch(t, c, `{"spec":{"image":"corrected"}}`)
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(managertest.Env.Client.Get(t.Context(), client.ObjectKeyFromObject(set), set)).To(gomega.Succeed())
		g.Expect(*set.Spec.Replicas).To(gomega.BeEquivalentTo(1))
		g.Expect(set.Status.Replicas).To(gomega.BeEquivalentTo(1))
		current := pods(g)
		g.Expect(current).To(gomega.HaveLen(1))
		first = current[0]
		g.Expect(first.Spec.Containers[0].Image).To(gomega.Equal("corrected"))
	})
	// A ready pod is annotated with the certificate that it should serve (behavior 17).
	managertest.MergePatchStatus(t, &first, `{"conditions":[{"type":"Ready","status":"True"}]}`)
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(managertest.GetObject(t, &first).Annotations).To(gomega.HaveKey("kms.baokms.io/certificate"))
	})
	pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: "data-one-0"}}
	oldUID := managertest.GetObject(t, pvc).UID
	managertest.MergePatch(t, pvc, `{"metadata":{"annotations":{"kms.baokms.io/replace":"yes"}}}`)
	managertest.Eventually(t, func(g gomega.Gomega) {
		current := &corev1.PersistentVolumeClaim{}
		g.Expect(managertest.Env.Client.Get(t.Context(), client.ObjectKeyFromObject(pvc), current)).To(gomega.Succeed())
		g.Expect(current.UID).NotTo(gomega.Equal(oldUID))
		g.Expect(pods(g)).To(gomega.HaveLen(1))
		g.Expect(pods(g)[0].UID).NotTo(gomega.Equal(first.UID))
	})
}

// testLostStatus checks that a cluster that is recreated or restored without its status keeps all
// voters and is not initialized again. A cluster that has lost its PVCs or volumes is not
// initialized again either (behaviors 19 and 24).
func testLostStatus(t *testing.T) {
	for i := range 3 {
		managertest.CreateObject(t, newDataPVC("recreated", i))
	}
	c := createCluster(t, "recreated", managertest.Fields{"replicas": 1})
	waitForCondition(t, c, v1alpha1.ConditionInitialized, "False Initializing")
	set := managertest.GetObject(t, &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: "recreated"}})
	if *set.Spec.Replicas != 3 {
		t.Errorf("StatefulSet has %d replicas, want one for each of the 3 PVCs", *set.Spec.Replicas)
	}
	initConfig := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: "recreated-initialize"}}
	for file, text := range managertest.GetObject(t, initConfig).Data {
		if strings.Contains(text, "initialize \"") {
			t.Errorf("%s would initialize OpenBao on existing volumes:\n%s", file, text)
		}
	}
	released := newPV("released-pv")
	released.Spec.ClaimRef = &corev1.ObjectReference{Namespace: openbaoNamespace, Name: "data-released-0", UID: "deleted-pvc"}
	released.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	managertest.CreateObject(t, released)
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(managertest.GetObject(t, released).Status.Phase).To(gomega.Equal(corev1.VolumeReleased))
	})
	waitForCondition(t, createCluster(t, "released", nil), v1alpha1.ConditionInitialized, "False DataLost", "released-pv")
	gone := createCluster(t, "gone", managertest.Fields{"paused": true})
	waitForCondition(t, gone, v1alpha1.ConditionReady, "False Paused")
	managertest.MergePatchStatus(t, gone, `{"initialized":true}`)
	managertest.MergePatch(t, gone, `{"spec":{"paused":false}}`)
	waitForCondition(t, gone, v1alpha1.ConditionInitialized, "False DataLost")
	if got := listOwnedKinds(t, "gone"); slices.Contains(got, "StatefulSet") {
		t.Errorf("got objects %s, want no StatefulSet", got)
	}
	managertest.CreateObject(t, newDataPVC("gone", 0)) // Restoring a PVC is the documented remedy.
	waitForCondition(t, gone, v1alpha1.ConditionInitialized, "True Initialized")
	managertest.Eventually(t, func(g gomega.Gomega) {
		set := managertest.GetObject(t, &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: "gone"}})
		g.Expect(*set.Spec.Replicas).To(gomega.BeEquivalentTo(1))
	})
}

// testOwnershipConflict checks that the controller does not modify an existing object that it does
// not own (behavior 22).
func testOwnershipConflict(t *testing.T) {
	labels := map[string]string{"app": "external"}
	for _, external := range []client.Object{
		&corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: "service"},
			Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 1}}}},
		&appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: "set"},
			Spec: appsv1.StatefulSetSpec{Replicas: new(int32(0)), Selector: &metav1.LabelSelector{MatchLabels: labels},
				Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels},
					Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "x", Image: "x"}}}}}},
	} {
		managertest.CreateObject(t, external)
		c := createCluster(t, external.GetName(), nil)
		waitForCondition(t, c, v1alpha1.ConditionAvailable, "False OwnershipConflict", external.GetName())
		if current := managertest.GetObject(t, external); current.GetGeneration() > 1 ||
			len(current.GetLabels())+len(current.GetOwnerReferences())+len(current.GetAnnotations()) > 0 {
			t.Errorf("controller modified %s: %+v", external.GetName(), current)
		}
	}
}

// testForeignPVC checks that a PVC of another installation is mounted only after it is labeled.
func testForeignPVC(t *testing.T) {
	pvc := managertest.CreateObject(t, newPVC("data-openbao-0")) // The OpenBao Helm chart uses this name.
	c := createCluster(t, "openbao", nil)
	waitForCondition(t, c, v1alpha1.ConditionDegraded, "True OwnershipConflict", pvc.Name, "kms.baokms.io/openbao=openbao")
	if got := listOwnedKinds(t, c.Name); slices.Contains(got, "StatefulSet") {
		t.Errorf("got objects %s, want no StatefulSet", got)
	}
	managertest.MergePatch(t, pvc, `{"metadata":{"labels":{"kms.baokms.io/openbao":"openbao"}}}`)
	waitForCondition(t, c, v1alpha1.ConditionDegraded, "False AsExpected")
	managertest.Eventually(t, func(g gomega.Gomega) { g.Expect(listOwnedKinds(t, c.Name)).To(gomega.ContainElement("Pod")) })
}

// testVolumeLifecycle checks that PVCs are expanded to match the spec, that spec changes result in
// valid updates, and that volumes are retained unless the policy is DeleteVolumes (behavior 4).
func testVolumeLifecycle(t *testing.T) {
	for _, c := range []*storagev1.StorageClass{newStorageClass("expandable", true), newStorageClass("fixed", false)} {
		managertest.CreateObject(t, c)
		managertest.CreateObject(t, newPV(c.Name))
	}
	fixed := createInitializedCluster(t, "fixed", managertest.Fields{"storage": managertest.Fields{"size": "1Gi", "storageClassName": "fixed"}})
	managertest.MergePatch(t, fixed, `{"spec":{"storage":{"size":"2Gi"}}}`)
	waitForCondition(t, fixed, v1alpha1.ConditionStorageReady, "False ResizeFailed", "allowVolumeExpansion")
	managertest.MergePatch(t, fixed, `{"spec":{"storage":{"size":"1Gi"}}}`)
	waitForCondition(t, fixed, v1alpha1.ConditionStorageReady, "True VolumesReady", "1Gi")

	c := createInitializedCluster(t, "expandable",
		managertest.Fields{"storage": managertest.Fields{"size": "1Gi", "storageClassName": "expandable"}, "readReplicas": managertest.Fields{"replicas": 1}})
	waitForCondition(t, c, v1alpha1.ConditionStorageReady, "True VolumesReady", "1Gi")
	v := managertest.GetObject(t, newPV("expandable"))
	managertest.Eventually(t, func(g gomega.Gomega) { // The volume must outlive its PVC.
		g.Expect(managertest.GetObject(t, v).Spec.PersistentVolumeReclaimPolicy).To(gomega.Equal(corev1.PersistentVolumeReclaimRetain))
	})
	managertest.MergePatch(t, c, `{"spec":{"storage":{"size":"2Gi"},"replicas":5,"version":"2.7.3","metrics":true,
		"service":{"type":"NodePort"},"pods":{"nodeSelector":{"a":"b"}},
		"snapshots":{"claimName":"backups"}}}`)
	waitForCondition(t, c, v1alpha1.ConditionStorageReady, "False Resizing", "data-expandable-0", "1Gi", "2Gi")
	waitForCondition(t, c, v1alpha1.ConditionDegraded, "True UpgradeBlocked", "spec.upgrade.acceptOutage")
	managertest.MergePatch(t, c, `{"spec":{"upgrade":{"acceptOutage":true}}}`)
	waitForCondition(t, c, v1alpha1.ConditionDegraded, "False AsExpected")
	data := managertest.GetObject(t, newPVC("data-expandable-0"))
	if got := data.Spec.Resources.Requests[corev1.ResourceStorage]; got.String() != "2Gi" {
		t.Errorf("PVC requests %s, want 2Gi", got.String())
	}
	managertest.MergePatchStatus(t, data, `{"conditions":[{"type":"ControllerResizeError","status":"True","message":"no space left."}]}`)
	waitForCondition(t, c, v1alpha1.ConditionStorageReady, "False ResizeFailed", "data-expandable-0", "2Gi", "no space left.")
	managertest.MergePatchStatus(t, data, `{"conditions":null,"capacity":{"storage":"2Gi"}}`)
	waitForCondition(t, c, v1alpha1.ConditionStorageReady, "True VolumesReady", "2Gi")

	managertest.MergePatch(t, c, `{"metadata":{"annotations":{"kms.baokms.io/snapshot":"now"}}}`)
	// Only the requested snapshot runs. The pre-upgrade snapshot waits for a leader.
	snapshots := &batchv1.JobList{}
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(managertest.Env.Client.List(t.Context(), snapshots, client.InNamespace(openbaoNamespace),
			client.MatchingLabels{render.LabelCluster: c.Name})).To(gomega.Succeed())
		g.Expect(snapshots.Items).To(gomega.HaveLen(1))
	})
	set := managertest.GetObject(t, &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: c.Name}})
	if set.Spec.Template.Annotations[render.AnnotationVersion] != "2.7.2" {
		t.Error("upgrade started without a leader")
	}
	now := time.Now().UTC().Format(time.RFC3339)
	managertest.MergePatchStatus(t, &snapshots.Items[0], strings.ReplaceAll(`{"startTime":"NOW","conditions":[
		{"type":"FailureTarget","status":"True","lastTransitionTime":"NOW"},
		{"type":"Failed","status":"True","lastTransitionTime":"NOW"}]}`, "NOW", now))
	waitForCondition(t, c, v1alpha1.ConditionSnapshotsReady, "False SnapshotFailed", snapshots.Items[0].Name)

	schedule := &batchv1.CronJob{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: "expandable-snapshot"}}
	managertest.MergePatch(t, c, `{"spec":{"snapshots":{"schedule":"@daily"}}}`)
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(managertest.GetObject(t, schedule).Spec.Schedule).To(gomega.Equal("@daily"))
	})
	managertest.MergePatch(t, c, `{"spec":{"snapshots":null}}`)
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(apierrors.IsNotFound(managertest.Env.Client.Get(t.Context(), client.ObjectKeyFromObject(schedule), schedule))).To(gomega.BeTrue())
	})

	managertest.MergePatch(t, c, `{"spec":{"deletionPolicy":"DeleteVolumes"}}`)
	managertest.Eventually(t, func(g gomega.Gomega) { g.Expect(managertest.GetObject(t, c).Finalizers).To(gomega.HaveLen(1)) })
	if err := managertest.Env.Client.Delete(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	clusterObjects := []client.ListOption{client.InNamespace(openbaoNamespace), client.MatchingLabels{render.LabelCluster: c.Name}}
	managertest.Eventually(t, func(g gomega.Gomega) {
		sets, pods := &appsv1.StatefulSetList{}, &corev1.PodList{}
		g.Expect(managertest.Env.Client.List(t.Context(), sets, clusterObjects...)).To(gomega.Succeed())
		g.Expect(sets.Items).To(gomega.BeEmpty())
		g.Expect(managertest.Env.Client.List(t.Context(), pods, clusterObjects...)).To(gomega.Succeed())
		for _, pod := range pods.Items { // The garbage collector is not running.
			g.Expect(client.IgnoreNotFound(managertest.Env.Client.Delete(t.Context(), &pod))).To(gomega.Succeed())
		}
		g.Expect(apierrors.IsNotFound(managertest.Env.Client.Get(t.Context(), client.ObjectKeyFromObject(c), c))).To(gomega.BeTrue())
	})
	if got := listOwnedKinds(t, c.Name); slices.Contains(got, "Secret") {
		t.Errorf("got objects %s, want no Secret", got)
	}
	if current := managertest.GetObject(t, v); current.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete {
		t.Errorf("reclaim policy = %s, want Delete", current.Spec.PersistentVolumeReclaimPolicy)
	}
}

// createInitializedCluster creates a cluster and sets status.initialized once its first PVC is
// bound.
func createInitializedCluster(t *testing.T, name string, change managertest.Fields) *v1alpha1.OpenBaoCluster {
	t.Helper()
	c := createCluster(t, name, change)
	waitForCondition(t, c, v1alpha1.ConditionInitialized, "False Initializing")
	managertest.Eventually(t, func(g gomega.Gomega) {
		data := newPVC("data-" + name + "-0")
		g.Expect(managertest.Env.Client.Get(t.Context(), client.ObjectKeyFromObject(data), data)).To(gomega.Succeed())
		g.Expect(data.Status.Phase).To(gomega.Equal(corev1.ClaimBound))
	})
	managertest.MergePatchStatus(t, c, `{"initialized":true}`)
	return c
}

func newStorageClass(name string, expandable bool) *storagev1.StorageClass {
	return &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: name},
		Provisioner: "kubernetes.io/no-provisioner", AllowVolumeExpansion: &expandable}
}

func newPVC(name string) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: name},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources:   corev1.VolumeResourceRequirements{Requests: storageResources("1Gi")}}}
}

func newDataPVC(cluster string, ordinal int) *corev1.PersistentVolumeClaim {
	pvc := newPVC(fmt.Sprintf("data-%s-%d", cluster, ordinal))
	pvc.Labels = map[string]string{render.LabelCluster: cluster}
	return pvc
}

func newPV(class string) *corev1.PersistentVolume {
	return &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: class}, Spec: corev1.PersistentVolumeSpec{
		AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}, Capacity: storageResources("1Gi"), StorageClassName: class,
		PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
		PersistentVolumeSource:        corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: "/nowhere"}}}}
}

func storageResources(s string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(s)}
}
