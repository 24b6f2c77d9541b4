// Package manager tests the CRDs, the controllers and the node reporter against a real
// kube-apiserver. See docs/design/testing.md and docs/design/manager.md.
//
// This package covers behavior that depends on the API server: validation, pruning, RBAC,
// admission, conflicts, leader election and restarts. Plan evaluation and report scheduling have
// unit tests in internal/controller and internal/reporter. Tests that need kube-controller-manager
// or the newest Kubernetes are in test/e2e/manager, and complete rotations in test/e2e/cluster.
package manager

import (
	"testing"

	"github.com/baokms/baokms/test/framework/managertest"
)

func TestMain(m *testing.M) { managertest.Main(m) }
