package openbaocluster

import (
	"testing"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

// The result of the seal validation must reach the step that restarts pods.
func TestRolloutRestartsPodOnlyWithUsableSeal(t *testing.T) {
	for sealSecret, wantPods := range map[string]int{"seal": 2, "missing": 3} {
		g, rc := gomega.NewWithT(t), newDeployedReconciliation(t)
		rc.stubToken()
		rc.serveOpenBao(t, respondWith(`{"initialized":true,"cluster_id":"original","version":"2.7.2","data":{
			"leader":"bao-0","voters":["bao-0","bao-1","bao-2"],
			"servers":{"bao-0":{"healthy":true},"bao-1":{"healthy":true},"bao-2":{"healthy":true}}}}`))
		g.Expect(rc.client.Create(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("external"), Data: rc.tls.data})).To(gomega.Succeed())
		g.Expect(rc.client.Create(t.Context(), &corev1.Secret{ObjectMeta: namedMeta("seal")})).To(gomega.Succeed())
		rc.cluster.Spec.TLS = v1alpha1.TLS{Mode: v1alpha1.TLSSecret, SecretName: "external"}
		rc.cluster.Spec.Seal.SecretName = sealSecret

		g.Expect(rc.runSteps(t.Context())).To(gomega.Succeed())
		g.Expect(rc.refreshWorkloads(t.Context())).To(gomega.Succeed())
		g.Expect(rc.observed.pods).To(gomega.HaveLen(wantPods), "Secret %s", sealSecret)
	}
}
