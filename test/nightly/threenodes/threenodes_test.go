// Package threenodes encrypts kubeadm clusters that have three control-plane nodes.
// The tests run one at a time, because each starts three API servers.
package threenodes

import (
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

func TestQuickStartAsRoot(t *testing.T) {
	nodetest.RunQuickStart(t, 3)
}

func TestFirstBootAsRoot(t *testing.T) {
	nodetest.RunFirstBoot(t, 3)
}

func TestAnsibleAsRoot(t *testing.T) {
	nodetest.RunAnsible(t, 3)
}

func TestKubesprayAsRoot(t *testing.T) {
	nodetest.RunKubespray(t, 3)
}

func TestLifecycleAsRoot(t *testing.T) {
	nodetest.RunLifecycle(t)
}
