package lostversion

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

const planManifest = `
apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata: {name: test}
spec:
  providerName: %s
  settleTime: 1s
  nodes: {names: [%s]}
`

// startPlan starts the manager and a reporter on each node, and creates a plan.
func (c *cluster) startPlan() *framework.Kubectl {
	c.t.Helper()
	kubectl := testenv.Kubectl(c.t, c.Nodes[0].APIServer, framework.User{})
	crds := filepath.Join(testenv.Binaries(c.t).Root, "config", "crd", "bases")
	_, err := kubectl.Run(c.t.Context(), "create", "-f", crds)
	must.Succeed(c.t, err)
	poll.UntilSuccess(c.t, "the CRDs to be served", func() error {
		_, err := kubectl.Run(c.t.Context(), "get", "kmsrotationplans,kmsnodereports")
		return err
	})
	var names []string
	for i, n := range c.Nodes {
		names = append(names, fmt.Sprintf("cp-%d", i+1))
		if n.APIServer == nil {
			kmstest.PollStatus(c.t, n.Provider)
		}
		testenv.Reporter(c.t, framework.ReporterOptions{Kubeconfig: kubectl.Kubeconfig(), Node: names[i], Socket: n.Provider.Files.ReportSocket})
	}
	testenv.Manager(c.t, framework.ManagerOptions{Kubeconfig: kubectl.Kubeconfig(), Args: []string{"--leader-elect=false"}})
	manifest := fmt.Sprintf(planManifest, framework.ProviderName, strings.Join(names, ", "))
	_, err = kubectl.RunWithInput(c.t.Context(), manifest, "create", "-f", "-")
	must.Succeed(c.t, err)
	return kubectl
}

// waitForPlan waits for the plan's newest version and the status of its Ready condition, such as
// "2 True".
func (c *cluster) waitForPlan(kubectl *framework.Kubectl, want string) {
	c.t.Helper()
	const output = `jsonpath={.status.history[0].transitVersion} {.status.conditions[?(@.type=="Ready")].status}: {.status.next.message}`
	poll.Eventually(c.t, func() (string, error) {
		return kubectl.Run(c.t.Context(), "get", "kmsrotationplan", "test", "-o", output)
	}).WithPolling(time.Second).Should(gomega.HavePrefix(want))
}
