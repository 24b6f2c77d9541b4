package verdicts

import (
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

// Both API servers read every Secret, but only the first could read one that it has rewritten.
func TestRewriteRefusesWhileAPIServersDifferAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "give each node its own mount namespace")
	t.Parallel()
	c := newCluster(t)
	c.start(noEncryption)
	c.startAPIServer(kmsFirst)
	c.waitForCheck("/readyz", true)
	second := c.addMachine()
	for _, order := range []providerOrder{noEncryption, {"identity"}} {
		second.startAPIServer(order)
		second.waitForCheck("/readyz", true)
		c.registerMembers()
		if r := c.runClient("rewrite", "secrets"); r.exitCode != 4 {
			t.Errorf("with the providers %q on %s, rewrite exited with code %d, want 4:\n%s", order, second.name, r.exitCode, r.output)
		}
		must.Succeed(t, second.node.VerifySecret(c.secrets[0]))
	}

	second.startAPIServer(kmsFirst)
	second.waitForCheck("/readyz", true)
	c.waitForExitCode(0, "rewrite", "secrets")
	must.Succeed(t, c.askOracle())
}
