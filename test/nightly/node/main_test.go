// Package node_test runs the long scenarios and injected faults of the installer and of
// OpenBaoClusters on real nodes.
package node_test

import (
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }
