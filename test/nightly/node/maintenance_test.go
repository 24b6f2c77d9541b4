package node_test

import (
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

func TestRestoreAsRoot(t *testing.T) {
	t.Parallel()
	nodetest.RunRestore(t)
}

func TestRepairsAsRoot(t *testing.T) {
	t.Parallel()
	nodetest.RunRepairs(t)
}

func TestEarlyJoinAsRoot(t *testing.T) {
	t.Parallel()
	nodetest.RunEarlyJoin(t)
}
