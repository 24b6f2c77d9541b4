package node_test

import (
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

func TestQuickStartAsRoot(t *testing.T) {
	t.Parallel()
	nodetest.RunQuickStart(t, 1)
}

func TestFirstBootAsRoot(t *testing.T) {
	t.Parallel()
	nodetest.RunFirstBoot(t, 1)
}

func TestAnsibleAsRoot(t *testing.T) {
	t.Parallel()
	nodetest.RunAnsible(t, 1)
}
