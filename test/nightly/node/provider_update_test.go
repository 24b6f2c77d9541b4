package node_test

import (
	"os"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// TestProviderServiceAsRoot installs and updates a systemd service from the release's archives and
// packages. The machine has no Kubernetes, like a node before kubeadm runs.
func TestProviderServiceAsRoot(t *testing.T) {
	nodetest.RequireRoot(t)
	t.Parallel()
	n := nodetest.BootDebian(t)
	nodetest.CopyInstallFiles(t, n, t.TempDir())
	n.Run(t, "ip addr add "+node.Address+" dev lo")
	nodetest.RunTestdataScript(t, n, "openbao")
	nodetest.RunScript(t, n, "init", nodetest.AdminEnv+
		"./bao-kms-manager init workload-a --address https://"+node.Address+":8200 --ca ca.pem")
	nodetest.RunTestdataScript(t, n, "binary-locations")
	nodetest.RunTestdataScript(t, n, "service-damage")
	testUnfinishedUpdates(t, n, "workload-a/control-plane.tar")
}

func TestStaticPodUpdateAsRoot(t *testing.T) {
	nodetest.RequireRoot(t)
	t.Parallel()
	n := startInstallerNode(t, "")
	n.run(nodetest.AdminEnv + initStaticPod + "workload-a")
	n.install(0, nodeBundle+" --yes")
	testUnfinishedUpdates(t, n.Node, nodeBundle)

	// Both pods keep the deleted directory until they restart.
	n.run("rm -r /run/openbao-kms")
	restart := "kill " + strings.TrimSpace(n.run("pgrep -x kube-apiserver"))
	nodetest.AssertContains(t, n.install(4, nodeBundle+" --yes"), restart)
	n.run(restart)
	n.install(0, nodeBundle+" --yes")
	n.run("kubectl create secret generic after-repair; kubectl get secrets --all-namespaces")
}

// testUnfinishedUpdates starts from the installed bundle, and runs unfinished-update.sh with a copy that
// has another metrics port.
func testUnfinishedUpdates(t *testing.T, n *node.Node, installed string) {
	t.Helper()
	b, err := bundle.ReadFile(n.Path(node.InstallDir + "/" + installed))
	must.Succeed(t, err)
	config := b.File(bundle.ConfigFile)
	config.Content = []byte(strings.ReplaceAll(string(config.Content), ":8081", ":8071"))
	archive, err := b.Marshal()
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(n.Path(node.InstallDir+"/update.tar"), archive, 0o600))
	nodetest.RunTestdataScript(t, n, "unfinished-update")
}
