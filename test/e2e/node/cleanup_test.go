package node_test

import (
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// TestCleanupAfterKillAsRoot kills a test process that is running a node. TestMain then verifies
// that the kernel stopped the node and that the leftover cgroups can be removed.
func TestCleanupAfterKillAsRoot(t *testing.T) {
	nodetest.RequireRoot(t)
	t.Parallel()
	if os.Getenv("BAOKMS_TEST_KILLED") != "" {
		node.Start(t)
		_ = os.Stdout.Close() // signals the parent to kill this process
		select {}
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestCleanupAfterKillAsRoot$")
	cmd.Env = append(os.Environ(), "BAOKMS_TEST_KILLED=1", "TMPDIR="+t.TempDir())
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	failure, _ := io.ReadAll(stdout)
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	if len(failure) > 0 {
		t.Fatalf("the node did not start:\n%s", failure)
	}
}
