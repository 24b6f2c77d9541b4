package openbaocluster

import (
	"testing"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

// newHealthyReconciliation returns three healthy voters whose spec names sealSecret. Only the Secret "seal"
// exists.
func newHealthyReconciliation(t *testing.T, sealSecret string) *testReconciliation {
	t.Helper()
	g, rc := gomega.NewWithT(t), newDeployedReconciliation(t)
	rc.stubToken()
	rc.serveOpenBao(t, respondWith(`{"initialized":true,"cluster_id":"original","version":"2.7.2","data":{
		"leader":"bao-0","voters":["bao-0","bao-1","bao-2"],
		"servers":{"bao-0":{"healthy":true},"bao-1":{"healthy":true},"bao-2":{"healthy":true}}}}`))
	g.Expect(rc.client.Create(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("external"), Data: rc.tls.data})).To(gomega.Succeed())
	g.Expect(rc.client.Create(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("seal")})).To(gomega.Succeed())
	rc.cluster.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: "external"}
	rc.cluster.Spec.Seal.SecretName = sealSecret
	return rc
}

// The result of the seal validation must reach the step that restarts pods.
func TestRolloutRestartsPodOnlyWithUsableSeal(t *testing.T) {
	for sealSecret, wantPods := range map[string]int{"seal": 2, "missing": 3} {
		g, rc := gomega.NewWithT(t), newHealthyReconciliation(t, sealSecret)
		g.Expect(rc.runSteps(t.Context())).To(gomega.Succeed())
		g.Expect(rc.refreshWorkloads(t.Context())).To(gomega.Succeed())
		g.Expect(rc.observed.pods).To(gomega.HaveLen(wantPods), "Secret %s", sealSecret)
	}
}

// It must also reach the disruption budget.
func TestDeletedSealSecretBlocksEvictions(t *testing.T) {
	g, rc := gomega.NewWithT(t), newHealthyReconciliation(t, "seal")
	reconcileMaxUnavailable := func() int {
		budget := &policyv1.PodDisruptionBudget{}
		g.Expect(rc.runSteps(t.Context())).To(gomega.Succeed())
		g.Expect(rc.client.Get(t.Context(), objectKey("keys", "bao"), budget)).To(gomega.Succeed())
		return budget.Spec.MaxUnavailable.IntValue()
	}
	g.Expect(reconcileMaxUnavailable()).To(gomega.Equal(1))
	g.Expect(rc.client.Delete(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("seal")})).To(gomega.Succeed())
	g.Expect(reconcileMaxUnavailable()).To(gomega.Equal(0))
}
