package node_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// TestOpenBaoOperationsAsRoot operates a cluster that a provider depends on. It upgrades from 2.6
// to 2.7 with RollingUpdate and changes the image with BlueGreen, both under load from 32 clients.
// It then restricts the policies.
func TestOpenBaoOperationsAsRoot(t *testing.T) {
	t.Parallel()
	f := nodetest.StartOpenBao(t)
	for name, binary := range map[string]string{"localhost/openbao:2.6": "bao-2.6", "localhost/openbao:again": "bao"} {
		link := filepath.Join(t.TempDir(), "bao") // the pods run the binary by this name
		if err := os.Symlink(filepath.Join(f.BinDir, "servers", binary), link); err != nil {
			t.Fatal(err)
		}
		f.Import(t, node.Image{Names: []string{name}, User: "100:1000", Binaries: []string{link}, Entrypoint: []string{"bao"}})
	}
	f.Apply(strings.NewReplacer("version: 2.7.2", "version: 2.6.2", "localhost/openbao:test", "localhost/openbao:2.6").Replace(f.Spec))
	f.WaitReady()
	f.LogIn()
	f.RunGuide("enable-snapshots")
	socket := f.InstallProvider()
	f.RunStep("RollingUpdate", func() { testUpgrade(f, socket, "RollingUpdate", "localhost/openbao:test") })
	f.RunStep("BlueGreen", func() { testUpgrade(f, socket, "BlueGreen", "localhost/openbao:again") })
	f.RunStep("policy reconciliation", func() { testPolicyReconciliation(f, socket) })
}

// testUpgrade upgrades to 2.7 with the given image while repeatedly killing the controller, so each
// instance must resume the upgrade. Deleting the Lease lets the next instance start immediately.
// Each instance runs longer than the previous one, which guarantees progress on a slow machine.
func testUpgrade(f *nodetest.OpenBao, socket, strategy, image string) {
	f.T.Helper()
	load := startLoad(f.T, socket, 32)
	f.RunAdaptedGuide("upgrade-version", "openbao/openbao:2.7.2", image, "RollingUpdate", strategy)
	lifetimeSeconds := 6
	f.WaitFor("all voters to run "+image, func() bool {
		lifetimeSeconds += 3
		f.Run(fmt.Sprintf(`kubectl delete pod --selector app.kubernetes.io/name=bao-kms-openbao --grace-period=0 --force
			kubectl delete lease bao-kms-openbao
			kubectl wait --for=condition=Ready --timeout=%ds bao/bao || true`, lifetimeSeconds))
		const listImages = `kubectl get pods --selector kms.baokms.io/role=voter -o jsonpath='{.items[*].spec.containers[0].image}'`
		return f.GetCluster().Status.Upgrade == nil && f.Run(listImages) == strings.Join([]string{image, image, image}, " ")
	})
	f.WaitReady()
	load.stopAndVerify(f.T)
	if members := f.RunAdaptedGuide("verify-upgrade"); strings.Count(members, " 2.7.2\n") != 3 {
		f.T.Errorf("members after the upgrade:\n%s\nwant three with version 2.7.2", members)
	}
	if c := f.GetCluster(); c.Status.Version != "2.7.2" || c.Status.LastSnapshot == nil {
		f.T.Errorf("status after the upgrade = %+v, want version 2.7.2 and a snapshot", c.Status)
	}
}

// loadGenerator sends concurrent requests to a provider and records the results.
type loadGenerator struct {
	stop func()

	mu            sync.Mutex
	successes     int
	lastSuccess   time.Time     // when the last successful round trip finished
	longestOutage time.Duration // the longest interval between successful round trips
	failures      map[string]int
	maxLatency    time.Duration
}

// startLoad starts clients that encrypt and decrypt until the generator is stopped.
func startLoad(t *testing.T, socket string, callers int) *loadGenerator {
	t.Helper()
	client, err := kms.NewClient(socket)
	if err != nil {
		t.Fatal(err)
	}
	c := &loadGenerator{lastSuccess: time.Now(), failures: map[string]int{}}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for ctx.Err() == nil {
				start := time.Now()
				encrypted, err := client.Encrypt(ctx, "test", []byte("a seed"))
				latency := time.Since(start)
				if err == nil {
					_, err = client.Decrypt(ctx, "test", encrypted)
					latency = max(latency, time.Since(start)-latency)
				}
				if ctx.Err() != nil {
					return
				}
				c.recordResult(latency, err)
				time.Sleep(500 * time.Millisecond) // leave CPU time for parallel tests
			}
		})
	}
	c.stop = func() {
		cancel()
		wg.Wait()
		_ = client.Close()
	}
	t.Cleanup(c.stop)
	return c
}

func (c *loadGenerator) recordResult(latency time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.maxLatency = max(c.maxLatency, latency)
	if err != nil {
		c.failures[err.Error()]++
		return
	}
	c.successes++
	c.longestOutage = max(c.longestOutage, time.Since(c.lastSuccess))
	c.lastSuccess = time.Now()
}

func (c *loadGenerator) stopAndVerify(t *testing.T) {
	t.Helper()
	c.stop()
	c.longestOutage = max(c.longestOutage, time.Since(c.lastSuccess))
	t.Logf("%d round trips succeeded; failures: %v; longest outage: %v; maximum latency: %v",
		c.successes, c.failures, c.longestOutage, c.maxLatency)
	// Calls fail during elections and fail fast while the circuit breaker is open, so the number
	// of failures is not meaningful.
	if c.successes == 0 || c.longestOutage > nodetest.StallTimeout {
		t.Errorf("the provider was unavailable for %v, want it to keep serving during the upgrade", c.longestOutage)
	}
}

var approvalCommandPattern = regexp.MustCompile(`kubectl .*\| bao policy write \S+ -`)

// testPolicyReconciliation covers behaviors 26 to 39: the controller restores a modified policy
// within five minutes and writes only policies that an administrator approved. Instead of waiting,
// the test backdates the timestamps in the status, which also triggers a reconciliation.
func testPolicyReconciliation(f *nodetest.OpenBao, socket string) {
	f.T.Helper()
	client, err := kms.NewClient(socket)
	if err != nil {
		f.T.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	canEncrypt := func() bool {
		_, err := client.Encrypt(f.T.Context(), "policies", []byte("a seed"))
		return err == nil
	}
	const restrictPolicy = "echo 'path \"transit-kms/keys/workload-a\" { capabilities = [\"read\"] }' | " +
		"bao policy write transit-kms/workload-a -\n"
	setTimestamp := func(field, when string) {
		f.Run(`kubectl patch openbaocluster bao --subresource=status --type merge \
			--patch '{"status":{"policies":{"` + field + `":"'$(date -ud '` + when + `' +%FT%TZ)'"}}}'`)
	}
	backdate := func(field string) { setTimestamp(field, "1 hour ago") }
	policyReason := func() string {
		return f.Run(`kubectl get openbaocluster bao -o jsonpath='{.status.conditions[?(@.type=="PolicyReconciliationReady")].reason}'`)
	}

	setTimestamp("lastVerified", "now")
	f.Run(restrictPolicy)
	f.WaitFor("Encrypt to be denied", func() bool { return !canEncrypt() })
	f.Run(`kubectl delete pod --selector app.kubernetes.io/name=bao-kms-openbao
		kubectl patch openbaocluster bao --type merge --patch '{"spec":{"snapshots":{"keep":27}}}'
				generation=$(kubectl get openbaocluster bao -o jsonpath='{.metadata.generation}')
		kubectl wait --for=jsonpath='{.status.observedGeneration}'=$generation --timeout=2m openbaocluster/bao`)
	// Behaviors 30 and 35: the five-minute interval survives restarts and unrelated spec changes.
	if canEncrypt() {
		f.T.Error("the policy was restored before the verification interval elapsed")
	}
	backdate("lastVerified")
	f.WaitFor("the approved policy to be restored", canEncrypt) // behaviors 28 and 36

	f.Run("bao policy delete baokms-approval\n" + restrictPolicy)
	backdate("lastVerified")
	f.WaitFor("ApprovalMissing", func() bool { return policyReason() == "ApprovalMissing" }) // behaviors 34, 37 and 38
	// Behavior 27: a policy failure does not block the reconciliation of other resources.
	f.Run(`kubectl delete service bao-internal; kubectl wait --for=create --timeout=1m service/bao-internal`)
	backdate("retryAfter")
	backdate("retryAfter")
	// Behavior 39: one Event for PolicyReconciliationReady and one for Degraded.
	countEvents := func() int {
		return strings.Count(f.Run("kubectl get events --field-selector reason=ApprovalMissing -o name"), "\n")
	}
	f.WaitFor("the Events to be recorded", func() bool { return countEvents() >= 2 })
	if got := countEvents(); got != 2 {
		f.T.Errorf("repeated identical failures produced %d Events, want 2", got)
	}
	message := f.GetCondition("bao", "PolicyReconciliationReady")
	approve := approvalCommandPattern.FindString(message)
	if approve == "" {
		f.T.Fatalf("the condition contains no approval command: %s", message)
	}
	f.Run(approve)
	backdate("retryAfter")
	f.WaitFor("the policy to be restored after reapproval", canEncrypt)

	// Behaviors 29 and 31: a new key is reconciled immediately, and its missing approval does not
	// block the other policies.
	f.Run(restrictPolicy + `kubectl patch openbaocluster bao --type json \
		--patch '[{"op":"add","path":"/spec/kmsKeys/-","value":{"mountPath":"transit-kms","keyName":"workload-b"}}]'`)
	f.WaitFor("ApprovalMissing for the new policy", func() bool { return policyReason() == "ApprovalMissing" })
	f.WaitFor("the existing policy to be restored", canEncrypt)
}
