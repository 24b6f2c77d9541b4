package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/baokms/baokms/test/framework"
)

// These names must match the manifests in config/.
const (
	managerNamespace = "baokms-system"
	managerAccount   = "bao-kms-manager"
	reporterAccount  = "bao-kms-node-reporter"
)

const (
	nodeName = "cp-1"
	planName = "demo"

	// settleTime is shortened for the demo. The default is five minutes.
	settleTime = 3 * time.Second
)

// installManifests applies config/default and creates the Node. The cluster cannot run pods, so the
// demo starts the manager and the node reporter as local processes.
func (d *demo) installManifests(ctx context.Context) error {
	for _, args := range [][]string{
		{"apply", "--server-side", "-k", filepath.Join(d.binaries.Root, "config", "default")},
		{"wait", "--for=condition=Established", "crd/kmsnodereports.kms.baokms.io", "crd/kmsrotationplans.kms.baokms.io"},
	} {
		if _, err := d.runKubectl(ctx, args...); err != nil {
			return err
		}
	}
	return d.applyManifest(ctx, `apiVersion: v1
kind: Node
metadata:
  name: `+nodeName+`
  labels: {node-role.kubernetes.io/control-plane: ""}
`)
}

func (d *demo) applyManifest(ctx context.Context, manifest string) error {
	out, err := d.kubectl.RunWithInput(ctx, manifest, "apply", "-f", "-")
	d.addDetail("$ kubectl apply -f - <<EOF\n%sEOF\n%s", manifest, out)
	return err
}

// writeKubeconfig writes a kubeconfig for a service account and returns its path.
func (d *demo) writeKubeconfig(ctx context.Context, account string, tokenFlags ...string) (string, error) {
	// Bypass runKubectl, which would record the token in the details.
	token, err := d.kubectl.Run(ctx, append([]string{"create", "token", account, "--namespace", managerNamespace}, tokenFlags...)...)
	if err != nil {
		return "", err
	}
	file := d.path(account + ".kubeconfig")
	return file, d.apiServer.WriteKubeconfig(file, framework.User{Token: strings.TrimSpace(token), Namespace: managerNamespace})
}

// startReporter starts the node reporter with a token that is bound to the Node. As in the
// DaemonSet, the same token gives it access to the API server's metrics.
func (d *demo) startReporter(ctx context.Context) error {
	uid, err := d.kubectl.Run(ctx, "get", "node", nodeName, "-o", "jsonpath={.metadata.uid}")
	if err != nil {
		return err
	}
	kubeconfig, err := d.writeKubeconfig(ctx, reporterAccount,
		"--bound-object-kind=Node", "--bound-object-name="+nodeName, "--bound-object-uid="+uid)
	if err != nil {
		return err
	}
	reporter, err := framework.StartReporter(ctx, framework.ReporterOptions{
		Kubeconfig: kubeconfig, Dir: d.path("manager"), Node: nodeName, Socket: d.providerFiles.ReportSocket,
		APIServer: strings.TrimPrefix(d.apiServer.URL(), "https://"),
	})
	return d.trackServer("bao-kms-manager node-reporter", reporter, err)
}

func (d *demo) startManager(ctx context.Context) error {
	kubeconfig, err := d.writeKubeconfig(ctx, managerAccount)
	if err != nil {
		return err
	}
	// The manager would exit if it lost its Lease while the demo restarts the only API server.
	manager, err := framework.StartManager(ctx, framework.ManagerOptions{
		Kubeconfig: kubeconfig, Dir: d.path("manager"), Args: []string{"--leader-elect=false"},
	})
	return d.trackServer("bao-kms-manager run", manager, err)
}

// createPlan creates the KMSRotationPlan, which follows every later rotation.
func (d *demo) createPlan(ctx context.Context) error {
	return d.applyManifest(ctx, fmt.Sprintf(`apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: %s
  annotations: {kms.baokms.io/transit-key: %s/keys/%s}
spec:
  providerName: %s
  settleTime: %s
  rewrite: {resources: [secrets, configmaps]}
`, planName, d.openbao.Mount(), d.openbao.Key(), framework.ProviderName, settleTime))
}

// waitForPlan waits for a JSONPath condition and records the plan's status as a detail.
func (d *demo) waitForPlan(ctx context.Context, condition string) error {
	if _, err := d.runKubectl(ctx, "wait", "--for=jsonpath="+condition, "--timeout=60s", "krp/"+planName); err != nil {
		_, _ = d.runKubectl(ctx, "describe", "krp", planName) // best-effort diagnostics
		return err
	}
	_, err := d.runKubectl(ctx, "get", "krp", planName)
	return err
}

// readPlanField returns the value at a JSONPath in the plan. It fails if the value is empty.
func (d *demo) readPlanField(ctx context.Context, path string) (string, error) {
	value, err := d.runKubectl(ctx, "get", "krp", planName, "-o", "jsonpath={"+path+"}")
	if err == nil && value == "" {
		err = fmt.Errorf("%s is not set in KMSRotationPlan %s", path, planName)
	}
	return value, err
}
