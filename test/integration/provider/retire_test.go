package provider

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// immediatePromotion configures a provider to promote a new version at its first probe.
var immediatePromotion = map[string]any{
	"status.probeInterval": "300ms", "rotation.requireStableObservationCount": 1, "rotation.activationDelay": "1ms",
}

// getReportDocument fetches and decodes a document from the provider's report socket.
func getReportDocument[D report.Document](t *testing.T, p *framework.Provider, path string) *D {
	t.Helper()
	code, doc, err := report.Get(t.Context(), p.Files.ReportSocket, path)
	must.Succeed(t, err)
	decoded, err := report.Decode[D](doc)
	if err != nil || code != http.StatusOK {
		t.Fatalf("GET %s returned %d %s: %v", path, code, doc, err)
	}
	return decoded
}

// getRetirementPlan fetches a retirement plan from the provider's report socket.
func getRetirementPlan(t *testing.T, p *framework.Provider, before int) *report.RetirementPlan {
	t.Helper()
	return getReportDocument[report.RetirementPlan](t, p, fmt.Sprintf("/v1/retirement-plan?before-version=%d", before))
}

// assertSamePlan compares the plan from the report socket with the plan from the CLI.
func assertSamePlan(t *testing.T, node *report.RetirementPlan, c *output.Change) {
	t.Helper()
	if node.BeforeVersion != c.BeforeVersion || !slices.Equal(node.RemovedVersions, c.RemovedVersions) ||
		node.ActiveKeyIDHash != c.ActiveKeyIDHash || node.StateHash != c.StateHash ||
		node.NextGeneration != c.NextGeneration || node.NextStateHash != c.NextStateHash {
		t.Errorf("report socket plan = %+v, CLI plan = %+v", node, c)
	}
}

// TestRotationAndRetirement rotates the key twice, rewrites the data and retires the old versions
// while one node is offline. When that node returns, it must not encrypt until it promotes the new
// key, and it must decrypt what its peers wrote.
func TestRotationAndRetirement(t *testing.T) {
	t.Parallel()
	c := kmstest.NewCluster(t)
	first := c.StartNode(immediatePromotion)
	delayedPromotion := maps.Clone(immediatePromotion)
	delayedPromotion["rotation.activationDelay"] = "5s" // long enough to observe encryption_blocked
	for _, fields := range []map[string]any{immediatePromotion, delayedPromotion} {
		c.AddNode(testenv.Provider(t, c.OpenBao, framework.ProviderConfig{Fields: fields}))
	}
	all, offline := c.Nodes, c.Nodes[2]
	first.MustCreateSecret("before")
	version1Seed := kmstest.EncryptSeed(t, offline.Provider)
	must.Succeed(t, offline.Provider.Stop())
	c.Nodes = all[:2]
	c.RotateKey(2)
	c.RotateKey(3, first)
	c.SetMinVersion("encryption", 3)
	kmstest.StartRewrite(t, testenv.Kubectl(t, first.APIServer, framework.User{}), "secrets", "configmaps").AssertExit(t, 0)

	retireVersions := func(n *kmstest.Node, before int, recovery bool, removed ...int) {
		t.Helper()
		command := []string{"retire-versions", "--before-version", strconv.Itoa(before)}
		plan := kmstest.PlanChange(t, n.Provider, command...)
		if !slices.Equal(plan.RemovedVersions, removed) || plan.Recovery != recovery {
			t.Errorf("plan = %+v, want removed versions %v and recovery %v", plan, removed, recovery)
		}
		assertSamePlan(t, getRetirementPlan(t, n.Provider, before), plan)
		kmstest.ApplyChange(t, n.Provider, plan, command...)
		for _, v := range removed {
			if got := kmstest.ReadRegistry(t, n.Provider).Version(v).State; got != "removed" {
				t.Errorf("version %d is %q, want removed", v, got)
			}
		}
	}
	assertEncryptBlocked := func(n *kmstest.Node, reason string) {
		t.Helper()
		kmstest.WaitForHealthz(t, n.Provider, reason)
		_, err := kmstest.NewClient(t, n.Provider).Encrypt(t.Context(), &kmsapi.EncryptRequest{Plaintext: []byte("a seed")})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("Encrypt while %s: %v, want FailedPrecondition", reason, err)
		}
	}
	for _, n := range c.Nodes {
		kmstest.AssertDecrypt(t, n.Provider, version1Seed, codes.OK)
		retireVersions(n, 3, false, 1, 2)
		kmstest.AssertDecrypt(t, n.Provider, version1Seed, codes.NotFound)
	}
	must.Succeed(t, offline.Provider.Start(t.Context()))
	assertEncryptBlocked(offline, "encryption_blocked")
	kmstest.WaitForActiveVersion(t, offline.Provider, 3)
	c.AssertSecretsDecryptable(offline)
	retireVersions(offline, 3, false, 1, 2)
	c.Nodes = all
	c.SetMinVersion("decryption", 3)
	for _, n := range c.Nodes {
		must.Succeed(t, n.Provider.Restart(t.Context()))
		kmstest.WaitForReady(t, n.Provider)
	}
	c.AssertSecretsDecryptable(c.Nodes...)

	// Raising min_decryption_version before the retirement blocks encryption on every node.
	// Retiring the blocked version recovers them.
	c.RotateKey(4, first)
	first.RewriteObjects("before")
	c.SetMinVersion("encryption", 4)
	c.SetMinVersion("decryption", 4)
	stored := c.StoredSecret("before")
	for _, n := range c.Nodes {
		assertEncryptBlocked(n, "versions_blocked")
		kmstest.AssertDecrypt(t, n.Provider, &kmsapi.DecryptRequest{Ciphertext: stored.EncryptedDEKSource, KeyId: stored.KeyID,
			Annotations: stored.Annotations}, codes.OK)
	}
	for _, n := range c.Nodes {
		retireVersions(n, 4, true, 3)
	}
	c.AssertSecretsDecryptable(c.Nodes...)
}
