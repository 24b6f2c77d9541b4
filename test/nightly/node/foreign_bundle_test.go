package node_test

import (
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

func TestForeignBundleStartsNoAPIServerAsRoot(t *testing.T) {
	t.Parallel()
	nodetest.RunForeignBundle(t)
}
