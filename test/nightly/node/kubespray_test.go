package node_test

import (
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

func TestKubesprayAsRoot(t *testing.T) {
	t.Parallel()
	nodetest.RunKubespray(t, 1)
}
