package manager

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/onsi/gomega"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/reporter"
	"github.com/baokms/baokms/test/framework/managertest"
)

// waitForProviderReports waits until a provider has want reports, all reachable, and returns them.
func waitForProviderReports(t *testing.T, provider string, want int) []v1alpha1.KMSNodeReport {
	t.Helper()
	var found []v1alpha1.KMSNodeReport
	managertest.Eventually(t, func(g gomega.Gomega) {
		all := &v1alpha1.KMSNodeReportList{}
		g.Expect(managertest.Env.Client.List(t.Context(), all)).To(gomega.Succeed())
		found = nil
		for _, r := range all.Items {
			if r.Spec.ProviderName == provider {
				expectReachable(g, &r, metav1.ConditionTrue, "Responding")
				found = append(found, r)
			}
		}
		g.Expect(found).To(gomega.HaveLen(want))
	})
	return found
}

// Nodes with the same name in two workload clusters can report to one management cluster.
func TestReportsFromMultipleClusters(t *testing.T) {
	t.Parallel()
	node := managertest.UniqueName(t, "cp-1")
	a, b := managertest.UniqueName(t, "a"), managertest.UniqueName(t, "b")
	for _, provider := range []string{a, b} {
		runReporter(t, node, newReportSocket(t, provider), managertest.Env.RESTConfig())
	}
	for _, provider := range []string{a, b} {
		if r := waitForProviderReports(t, provider, 1)[0]; len(r.OwnerReferences) != 0 {
			t.Errorf("report from a remote cluster has owners %+v, want none", r.OwnerReferences)
		}
	}
}

// The owner reference lets the garbage collector delete the report together with its Node.
func TestReportIsOwnedByNode(t *testing.T) {
	t.Parallel()
	applyReporterRBAC(t)
	provider, node := managertest.UniqueName(t, "provider"), managertest.UniqueName(t, "cp-1")
	runReporter(t, node, newReportSocket(t, provider), newReporterConfig(t, node))
	owner := managertest.GetObject(t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}})
	r := waitForProviderReports(t, provider, 1)[0]
	if o := r.OwnerReferences; len(o) != 1 || o[0] != (metav1.OwnerReference{APIVersion: "v1", Kind: "Node", Name: node, UID: owner.UID}) {
		t.Errorf("owners %+v, want the Node %s with UID %s", o, node, owner.UID)
	}
}

// A remote reporter renews its token after half of its lifetime. It can renew only its own token
// and write only its own report.
func TestRemoteReporter(t *testing.T) {
	t.Parallel()
	if err := errors.Join(applyReporterRBACOnce(), managertest.ApplyManifests("remote-reporters/remote-reporters.yaml")); err != nil {
		t.Fatal(err)
	}
	const namespace = "baokms-reporters"
	node := managertest.UniqueName(t, "cp-1")
	account := func(name string) *corev1.ServiceAccount {
		return managertest.CreateObject(t, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}})
	}
	own, other := account(managertest.EmptyReport(node, "a").Name), account(managertest.EmptyReport(node, "b").Name)
	first, file := managertest.CreateToken(t, namespace, own.Name, nil)+"\n", filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(first), 0o600); err != nil {
		t.Fatal(err)
	}
	access := configWithToken("")
	access.BearerTokenFile = file
	c := newClient(t, access)
	token := &reporter.TokenRenewer{File: file, Client: c}
	if renewed, err := token.Renew(t.Context(), time.Now()); renewed || err != nil {
		t.Errorf("Renew of a new token = %t, %v; want false, nil", renewed, err)
	}
	later := time.Now().Add(31 * time.Minute)
	managertest.Eventually(t, func(g gomega.Gomega) { // Roles take effect asynchronously.
		renewed, err := token.Renew(t.Context(), later)
		g.Expect(err).NotTo(gomega.HaveOccurred())
		g.Expect(renewed).To(gomega.BeTrue())
	})
	next, err := os.ReadFile(file)
	if err != nil || string(next) == first {
		t.Fatalf("token file was not updated (read error: %v)", err)
	}
	r := runReporter(t, node, newReportSocket(t, "a"), configWithToken(string(next)))
	waitForProviderReports(t, "a", 1)
	for _, line := range warningLines(r.log) {
		t.Errorf("unexpected warning: %s", line)
	}

	beDenied := managertest.BeDeniedByPolicy("bao-kms-remote-reporters", own.Name, other.Name)
	managertest.Eventually(t, func(g gomega.Gomega) { // Policies take effect asynchronously.
		err := c.SubResource("token").Create(t.Context(), other, &authenticationv1.TokenRequest{})
		g.Expect(err).To(beDenied)
	})
	g := gomega.NewWithT(t)
	g.Expect(c.Create(t.Context(), managertest.EmptyReport(node, "b"), client.DryRunAll)).To(beDenied)
	status := client.RawPatch("application/merge-patch+json", []byte(`{"status":{"observedAt":"2026-11-30T06:15:00Z"}}`))
	unauthorized := newClient(t, configWithToken(managertest.CreateToken(t, namespace, other.Name, nil)))
	g.Expect(unauthorized.Status().Patch(t.Context(), managertest.EmptyReport(node, "a"), status)).To(beDenied)
}
