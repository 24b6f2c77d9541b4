package node

import (
	"os"
	"path/filepath"
)

// EnforceNetworkPolicies starts kube-router's policy controller, which `make servers-nightly` builds.
// It installs a pod's rules only after the kubelet has reported the pod's address, and always admits
// connections from the node itself.
func (n *Node) EnforceNetworkPolicies(t T) {
	t.Helper()
	if err := os.CopyFS(n.Path("/opt/iptables"), os.DirFS(filepath.Join(n.BinDir, "tools", "iptables"))); err != nil {
		t.Fatalf("%v; run `make tools`", err)
	}
	n.Run(t, "source /opt/conf/kube-router.sh")
}
