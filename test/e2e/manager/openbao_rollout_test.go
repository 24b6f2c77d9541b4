package manager

import (
	"testing"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/test/framework/managertest"
)

// testProgressDeadline checks that a first pod that never starts makes the cluster Degraded.
func testProgressDeadline(t *testing.T) {
	c := createCluster(t, "stalled", managertest.Fields{"progressDeadlineSeconds": 10})
	waitForCondition(t, c, v1alpha1.ConditionDegraded, "True ProgressDeadlineExceeded", "stalled-0")
}

// testObsoleteObjects checks that unused configurations and disabled NetworkPolicies are deleted.
func testObsoleteObjects(t *testing.T) {
	c := createCluster(t, "obsolete", nil)
	waitForCondition(t, c, v1alpha1.ConditionInitialized, "False Initializing")
	managertest.MergePatch(t, c, `{"spec":{"metrics":true,"networkPolicy":{"disabled":true}}}`)
	managertest.Eventually(t, func(g gomega.Gomega) {
		configs, policies := &corev1.ConfigMapList{}, &networkingv1.NetworkPolicyList{}
		g.Expect(managertest.Env.Client.List(t.Context(), configs, client.MatchingLabels(render.ServerConfigSelector(c)))).To(gomega.Succeed())
		g.Expect(configs.Items).To(gomega.HaveLen(1))
		g.Expect(configs.Items[0].Data["config.hcl"]).To(gomega.ContainSubstring(":8202"))
		g.Expect(managertest.Env.Client.List(t.Context(), policies, client.MatchingLabels{render.LabelCluster: c.Name})).To(gomega.Succeed())
		g.Expect(policies.Items).To(gomega.BeEmpty())
	})
}
