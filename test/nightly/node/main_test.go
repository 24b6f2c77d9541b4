// Package node_test injects faults into the installer and into OpenBaoClusters on real nodes.
package node_test

import (
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }
