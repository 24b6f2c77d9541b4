// Package node_test follows the installation guides and the OpenBaoCluster guides on real nodes.
package node_test

import (
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }
