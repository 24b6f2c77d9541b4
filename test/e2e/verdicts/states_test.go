package verdicts

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/kmstest"
)

// state is one row of the table.
type state struct {
	name    string
	arrange func(*cluster)
	// isBroken is what the oracle must find, which proves that arrange had its effect.
	isBroken bool
	// outOfScope lists the observers that cannot obtain the fact that shows the fault, each with the
	// text by which its output admits that.
	outOfScope map[observer]string
	// mentions holds text that an observer's output must contain.
	mentions map[observer]string
	// planOutcome is the outcome of the plan on a healthy cluster that is not ready yet. It is negative
	// if a step is required.
	planOutcome outcome
	// verify holds the assertions that are specific to the state.
	verify func(*cluster)
}

// Text by which commands admit that they did not examine a part of the system.
const (
	storedDataSkipped = "etcd"
	nodeFilesSkipped  = "(bao-kms-provider doctor)"
	// evidence describes the stored data, and makes no statement about API servers or credentials.
	onlyStoredData = "live"
)

var states = []state{
	{
		name: "idle API server",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.startAPIServer(kmsOnly)
			c.waitForCheck("/readyz", true)
		},
	},
	{
		name: "pending rotation",
		arrange: func(c *cluster) {
			c.reconfigureProvider("rotation.activationDelay", "1h")
			c.start(kmsOnly)
			_, err := c.OpenBao.Rotate(c.t.Context(), c.OpenBao.Key())
			must.Succeed(c.t, err)
			poll.UntilSuccess(c.t, "the provider to observe the rotation", func() error {
				return kmstest.CheckMetric(c.t, c.node.Provider, `openbao_kms_rotation_state{state="pending"} 1`)
			})
		},
		planOutcome: undecided,
	},
	{
		name: "one of two nodes lags behind in a rotation",
		arrange: func(c *cluster) {
			lagging := c.addMachine()
			lagging.reconfigureProvider("rotation.activationDelay", "1h")
			lagging.start(kmsOnly)
			_, err := c.OpenBao.Rotate(c.t.Context(), c.OpenBao.Key())
			must.Succeed(c.t, err)
			kmstest.WaitForActiveVersion(c.t, c.node.Provider, 2)
			c.start(kmsOnly)
		},
		planOutcome: undecided,
	},
	{
		name: "node is prepared for a join",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.addMachine()
		},
	},
	{
		name: "reads failed during a past outage",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			must.Succeed(c.t, c.OpenBao.Seal(c.t.Context()))
			c.restartWithFailingReads(kmsOnly)
			must.Succeed(c.t, c.OpenBao.Unseal(c.t.Context()))
			c.waitForCheck("/readyz", true)
		},
	},
	{
		name: "large Secrets were deleted",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.createAndDeleteLargeSecrets()
		},
		verify: verifyBackupPasses,
	},
	{
		name: "retirement is complete, and old revisions need the retired version",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.retireFirstVersion()
			c.SetMinVersion("decryption", 2)
		},
	},
	{
		name: "retirement was applied with kubectl's ApplySet",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.retireThroughPlan()
			c.SetMinVersion("decryption", 2)
		},
	},
	{
		name: "minimum is below the retired versions",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.retireFirstVersion()
		},
		planOutcome: negative,
		mentions:    map[observer]string{doctor: "min_decryption_version=2", plan: "min_decryption_version=2"},
	},
	{
		name: "node was replaced after a retirement, while the manager was stopped",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.retireFirstVersion()
			c.installManager(planOptions{})
			c.waitForExitCode(0, "status", "--require-minimum", "2")
			must.Succeed(c.t, c.plan.manager.Stop())
			c.replaceNode()
			c.waitForExitCode(4, "status", "--require-minimum", "2")
			must.Succeed(c.t, c.plan.manager.Start(c.t.Context()))
		},
		verify: verifyMinimumIsUnsafe,
	},
	{
		name: "management cluster cannot rewrite after a rotation",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.rotate()
			c.createSecret()
			c.installManager(planOptions{spec: "rewrite: {resources: [secrets]}", isRemote: true})
		},
		planOutcome: negative,
		verify: func(c *cluster) {
			r := c.runClient("status", "--wait-for-version", "2", "--timeout", "1m")
			if r.exitCode != 4 || !strings.Contains(r.output, "rewrite secrets") {
				c.t.Errorf("status --wait-for-version exited with code %d, want 4 and the rewrite command:\n%s", r.exitCode, r.output)
			}
		},
	},

	{
		name: "OpenBao was restored to before a rotation",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.saveOpenBao("before-rotation.snap")
			c.rotate()
			c.saveOpenBao(latestSnapshot)
			c.restoreOpenBao("before-rotation.snap")
			kmstest.WaitForHealthz(c.t, c.node.Provider, "version_rollback")
			c.waitForCheck("/readyz/kms-providers", false)
		},
		isBroken:   true,
		outOfScope: map[observer]string{evidence: onlyStoredData},
	},
	{
		name: "Transit mount was disabled",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.saveOpenBao(latestSnapshot)
			must.Succeed(c.t, c.OpenBao.Root().Do(c.t.Context(), http.MethodDelete, "sys/mounts/"+c.OpenBao.Mount(), nil, nil))
			c.waitForCheck("/readyz/kms-providers", false)
		},
		isBroken: true,
		mentions: map[observer]string{install: "transit key does not exist"},
	},
	{
		name: "minimum was raised before a retirement",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.rotate()
			c.SetMinVersion("decryption", 2)
			c.waitForCheck("/readyz/kms-providers", false)
		},
		isBroken: true,
		mentions: map[observer]string{plan: "min_decryption_version=1"},
	},
	{
		name: "new node cannot decrypt a version below the minimum",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.RotateKey(2)
			c.SetMinVersion("decryption", 2)
			c.replaceNode()
			c.restartWithFailingReads(kmsOnly)
		},
		isBroken: true,
		mentions: map[observer]string{doctor: "version 1", plan: "min_decryption_version=1", status: "min_decryption_version=1"},
	},
	{
		name: "etcd was restored to before a retirement",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			backup := filepath.Join(c.home, "etcd.db")
			must.Succeed(c.t, c.Etcd.SaveSnapshot(c.t.Context(), backup))
			c.retireFirstVersion()
			c.SetMinVersion("decryption", 2)
			c.node.APIServer.Kill()
			must.Succeed(c.t, c.Etcd.RestoreSnapshot(c.t.Context(), backup))
			c.restartWithFailingReads(kmsOnly)
		},
		isBroken: true,
		mentions: map[observer]string{doctor: "version 1", plan: "version 1", status: "version 1"},
		verify:   func(c *cluster) { c.waitForExitCode(4, "status", "--require", "MinimumSafe") },
	},
	{
		name: "credential on disk is invalid",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			must.Succeed(c.t, c.OpenBao.WriteJWT(c.node.Provider.Files.JWT, map[string]any{"aud": "another-service"}))
		},
		isBroken:   true,
		outOfScope: map[observer]string{evidence: onlyStoredData, bareStatus: nodeFilesSkipped, status: nodeFilesSkipped, plan: nodeFilesSkipped},
	},
	{
		name:     "encryption was never enabled",
		arrange:  func(c *cluster) { c.start(noEncryption) },
		isBroken: true,
	},
	{
		name:     "identity is listed first",
		arrange:  func(c *cluster) { c.start(identityFirst) },
		isBroken: true,
	},
	{
		name: "existing Secrets were not rewritten",
		arrange: func(c *cluster) {
			c.start(noEncryption)
			c.start(kmsFirst)
		},
		isBroken:   true,
		outOfScope: map[observer]string{doctor: storedDataSkipped, bareStatus: storedDataSkipped, status: storedDataSkipped, plan: storedDataSkipped},
	},
	{
		name: "Secrets are misspelled in the EncryptionConfiguration",
		arrange: func(c *cluster) {
			c.start(noEncryption)
			c.startAPIServer(kmsFirst)
			c.editResources("- secrets\n", "- secret\n  - configmaps\n")
		},
		isBroken: true,
		mentions: map[observer]string{bareStatus: "does not list secrets", status: "does not list secrets", plan: "does not list secrets"},
		verify:   func(c *cluster) { c.waitForExitCode(4, "rewrite", "secrets", "--ignore-plans") },
	},
	{
		name: "identity was removed before the rewrite",
		arrange: func(c *cluster) {
			c.start(noEncryption)
			c.restartWithFailingReads(kmsOnly)
		},
		isBroken: true,
	},
	{
		name: "API server lost its encryption flags",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.restartWithFailingReads(noEncryption)
		},
		isBroken:   true,
		outOfScope: map[observer]string{evidence: onlyStoredData},
	},
	{
		name: "one of two API servers lost its encryption flags",
		arrange: func(c *cluster) {
			c.start(kmsOnly)
			c.addMachine().restartWithFailingReads(noEncryption)
		},
		isBroken:   true,
		outOfScope: map[observer]string{evidence: onlyStoredData},
		mentions:   map[observer]string{bareStatus: "cp-2", status: "cp-2", plan: "cp-2"},
	},
	{
		name: "one of two nodes retired a version that the data needs",
		arrange: func(c *cluster) {
			second := c.addMachine()
			c.start(kmsOnly)
			c.rotate()
			c.SetMinVersion("encryption", 2)
			second.changeRegistry("retire-versions", "--before-version", "2")
			second.restartWithFailingReads(kmsOnly)
		},
		isBroken:   true,
		outOfScope: map[observer]string{evidence: onlyStoredData},
		mentions:   map[observer]string{doctor: "version 1", plan: "version 1", status: "cp-2"},
	},
}

func (c *cluster) waitForExitCode(want int, args ...string) {
	c.t.Helper()
	poll.Eventually(c.t, func() error {
		if r := c.runClient(args...); r.exitCode != want {
			return fmt.Errorf("%q exited with code %d, want %d:\n%s", args, r.exitCode, want, r.output)
		}
		return nil
	}).WithPolling(commandInterval).Should(gomega.Succeed())
}

// createAndDeleteLargeSecrets leaves free pages with fragments of ciphertext in etcd's database.
func (c *cluster) createAndDeleteLargeSecrets() {
	c.t.Helper()
	secrets := c.node.Client().CoreV1().Secrets("default")
	for i := range 20 {
		secret := &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("large-%d", i)},
			StringData: map[string]string{"value": strings.Repeat(kmstest.SecretMarker, 1000*(i+1))},
		}
		_, err := secrets.Create(c.t.Context(), secret, metav1.CreateOptions{})
		must.Succeed(c.t, err)
		must.Succeed(c.t, secrets.Delete(c.t.Context(), secret.Name, metav1.DeleteOptions{}))
	}
	must.Succeed(c.t, c.Etcd.Compact(c.t.Context()))
	c.createSecret()
}

func verifyBackupPasses(c *cluster) {
	backup := filepath.Join(c.home, "etcd.db")
	must.Succeed(c.t, c.Etcd.SaveSnapshot(c.t.Context(), backup))
	content, err := os.ReadFile(backup)
	must.Succeed(c.t, err)
	if strings.Contains(string(content), kmstest.SecretMarker) {
		c.t.Fatal("the backup contains plaintext")
	}
	if r := c.runClient("evidence", backup, "--encryption-config", c.encryptionConfig); r.exitCode != 0 {
		c.t.Errorf("the check of a clean backup exited with code %d:\n%s", r.exitCode, r.output)
	}
}

// verifyMinimumIsUnsafe proves that --require-minimum was right to fail.
func verifyMinimumIsUnsafe(c *cluster) {
	c.SetMinVersion("decryption", 2)
	kmstest.WaitForHealthz(c.t, c.node.Provider, "versions_blocked")
	c.SetMinVersion("decryption", 1)
	kmstest.WaitForReady(c.t, c.node.Provider)
}
