// Package manager tests the controller behavior that needs kube-controller-manager or the newest
// Kubernetes. The other tests of the controllers are in test/integration/manager.
package manager

import (
	"testing"

	"github.com/baokms/baokms/test/framework/managertest"
)

func TestMain(m *testing.M) { managertest.Main(m) }
