package verdicts

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

const planName = "test"

const planManifest = `
apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata: {name: %s}
spec: {providerName: %s, settleTime: 1s, nodes: {names: [%s]}, %s}
`

// planOptions configures installManager.
type planOptions struct {
	// spec holds more fields of the plan's spec, in YAML flow style.
	spec string
	// isRemote makes the reports look like those of another cluster's nodes.
	isRemote bool
	// usesApplySet applies the plan with applyWithApplySet.
	usesApplySet bool
}

// planFixture holds the manager's process.
type planFixture struct{ manager *framework.Manager }

// installManager starts the manager and the node reporters with their own permissions, and creates a
// plan. It does nothing if the manager is installed.
func (c *cluster) installManager(o planOptions) {
	c.t.Helper()
	if c.plan != nil {
		return
	}
	c.runKubectl("", "apply", "--server-side", "-k", filepath.Join(testenv.Binaries(c.t).Root, "config", "default"))
	c.registerMembers()
	poll.UntilSuccess(c.t, "the CRDs to be served", func() error {
		_, err := c.kubectl.Run(c.t.Context(), "get", "kmsrotationplans,kmsnodereports")
		return err
	})
	var names []string
	for _, m := range c.listMembers() {
		reporter := c.kubectl.Kubeconfig()
		if !o.isRemote {
			reporter = c.writeKubeconfig("bao-kms-node-reporter", "--bound-object-kind=Node", "--bound-object-name="+m.name)
		}
		testenv.Reporter(c.t, framework.ReporterOptions{
			Kubeconfig: reporter, Node: m.name, Socket: m.files.ReportSocket, APIServer: m.apiServerAddress(),
		})
		names = append(names, m.name)
	}
	c.plan = &planFixture{testenv.Manager(c.t, framework.ManagerOptions{
		Kubeconfig: c.writeKubeconfig("bao-kms-manager"), Args: []string{"--leader-elect=false"},
	})}
	manifest := fmt.Sprintf(planManifest, planName, framework.ProviderName, strings.Join(names, ", "), o.spec)
	if o.usesApplySet {
		c.applyWithApplySet(manifest)
	} else {
		c.runKubectl(manifest, "create", "-f", "-")
	}
}

// applyWithApplySet applies the plan as a GitOps pipeline does, and returns the path of its file.
func (c *cluster) applyWithApplySet(manifest string) string {
	c.t.Helper()
	file := filepath.Join(c.home, "plan.yaml")
	must.Succeed(c.t, os.WriteFile(file, []byte(manifest), 0o600))
	c.mustRunShell(fmt.Sprintf("KUBECTL_APPLYSET=true '%s' apply -f %s --prune --namespace=default --applyset=configmaps/plans",
		testenv.Binaries(c.t).Kubectl, file))
	return file
}

// retireThroughPlan retires version 1 with the output of retire, up to raising min_decryption_version.
func (c *cluster) retireThroughPlan() {
	c.t.Helper()
	c.rotate()
	c.SetMinVersion("encryption", 2)
	c.node.RewriteObjects(c.secrets...)
	must.Succeed(c.t, c.Etcd.Compact(c.t.Context()))
	c.installManager(planOptions{usesApplySet: true})
	c.waitForExitCode(0, "status", "--require", "Ready")
	r := c.runClient("retire", planName, "--before-version", "2", "--backups", "CHG-1043", "--etcd", c.Etcd.Endpoint())
	if r.exitCode != 0 {
		c.t.Fatalf("retire exited with code %d:\n%s", r.exitCode, r.output)
	}
	file := c.applyWithApplySet(r.stdout)
	must.Succeed(c.t, c.node.Provider.Stop())
	kmstest.MustRunCommand(c.t, c.node.Provider, 0, "retire-versions", "--apply", "--plan", file, "--restart=false")
	must.Succeed(c.t, c.node.Provider.Start(c.t.Context()))
	c.waitForExitCode(0, "status", "--require-minimum", "2")
}

func (c *cluster) writeKubeconfig(account string, flags ...string) string {
	c.t.Helper()
	const namespace = "baokms-system"
	token := c.runKubectl("", append([]string{"create", "token", account, "--namespace", namespace}, flags...)...)
	return testenv.Kubectl(c.t, c.node.APIServer, framework.User{Token: strings.TrimSpace(token), Namespace: namespace}).Kubeconfig()
}

func (c *cluster) runKubectl(input string, args ...string) string {
	c.t.Helper()
	out, err := c.kubectl.RunWithInput(c.t.Context(), input, args...)
	must.Succeed(c.t, err)
	return out
}

// readPlan returns the plan's status, which is empty until the manager has written it.
func (c *cluster) readPlan() v1alpha1.KMSRotationPlanStatus {
	c.t.Helper()
	body, err := c.node.Client().Discovery().RESTClient().Get().
		AbsPath("/apis", v1alpha1.GroupVersion.String(), "kmsrotationplans", planName).DoRaw(c.t.Context())
	must.Succeed(c.t, err)
	var plan v1alpha1.KMSRotationPlan
	must.Succeed(c.t, json.Unmarshal(body, &plan))
	return plan.Status
}
