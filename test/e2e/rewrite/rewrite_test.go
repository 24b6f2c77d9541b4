// Package rewrite tests encrypting an existing cluster with the provider and the rewrite,
// status and evidence commands, on the oldest and the newest supported Kubernetes version.
package rewrite

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 1) }

func TestCurrentKubernetes(t *testing.T) { runScenario(t) }

func TestOldestKubernetes(t *testing.T) {
	t.Setenv(framework.ControlPlaneEnv, findOldestBinaries(t))
	runScenario(t)
}

// findOldestBinaries returns the directory of Kubernetes 1.29, etcd and etcdctl.
func findOldestBinaries(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(testenv.Binaries(t).Root, "bin", "servers", "kubernetes-1.29.4", "bin")
	if _, err := os.Stat(dir); err != nil {
		prereq.Missing(t, "Kubernetes 1.29 is not installed; install micromamba and run `make servers`")
	}
	return dir
}

// runScenario runs all steps on one cluster. Each step depends on the previous ones.
func runScenario(t *testing.T) {
	c := startCluster(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"dry run writes nothing", c.testDryRun},
		{"mutating webhook", c.testMutatingWebhook},
		{"concurrent update", c.testConcurrentUpdate},
		{"missing namespace", c.testMissingNamespace},
		{"all resources", c.testAllResources},
		{"status of the encrypted cluster", c.testStatusOfEncryptedCluster},
		{"rotation at 60 percent of the quota", c.testRotationWithinQuota},
		{"NOSPACE alarm", c.testNoSpaceAlarm},
		{"documented recovery from the alarm", c.testAlarmRecovery},
		{"identity listed first", c.testIdentityFirst},
		{"stopped provider", c.testStoppedProvider},
		{"Secrets are not encrypted", c.testUnencryptedSecrets},
		{"unreadable Secret", c.testUnreadableSecret},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

type cluster struct {
	bao      *framework.OpenBao
	etcd     *framework.Etcd
	provider *framework.Provider
	api      *framework.APIServer
	kubectl  *framework.Kubectl
	webhook  *webhook
	// configFile is the path of the EncryptionConfiguration.
	configFile string
}

// startCluster creates plaintext objects and then enables encryption for all resources.
func startCluster(t *testing.T) *cluster {
	c := &cluster{bao: kmstest.StartOpenBao(t), etcd: testenv.Etcd(t, framework.EtcdOptions{QuotaBytes: quota})}
	c.provider = testenv.Provider(t, c.bao, framework.ProviderConfig{Fields: kmstest.FastRotationConfig("1s")})
	c.configFile = filepath.Join(t.TempDir(), "encryption.yaml")
	c.writeProviders(t, framework.Identity())
	// Only the test compacts etcd, so that the result does not depend on the speed of the rewrite.
	c.api = testenv.APIServer(t, framework.APIServerOptions{Etcd: c.etcd, EncryptionConfig: c.configFile,
		Flags: []string{"--etcd-compaction-interval=0"}})
	c.kubectl = testenv.Kubectl(t, c.api, framework.User{})
	c.apply(t, kmstest.ReadFile(t, "testdata/objects.yaml"))
	c.apply(t, `{"apiVersion": "example.org/v1", "kind": "Thing", "metadata": {"name": "web"}}`)
	c.forceDeleteNamespace(t, "grafana")
	c.webhook = startWebhook(t, c)

	c.loadProviders(t, c.kmsProvider(), framework.Identity())
	return c
}

func (c *cluster) kmsProvider() framework.EncryptionProvider {
	return framework.KMS(framework.ProviderName, c.provider.Files.Socket)
}

// writeProviders writes an EncryptionConfiguration whose only rule covers all resources.
func (c *cluster) writeProviders(t *testing.T, providers ...framework.EncryptionProvider) {
	t.Helper()
	must.Succeed(t, framework.EncryptionConfig{{Resources: []string{"*.*"}, Providers: providers}}.Write(c.configFile))
}

// loadProviders restarts the API server with a new list of encryption providers.
func (c *cluster) loadProviders(t *testing.T, providers ...framework.EncryptionProvider) {
	t.Helper()
	c.writeProviders(t, providers...)
	c.restartAPIServer(t)
}

func (c *cluster) restartAPIServer(t *testing.T) {
	t.Helper()
	c.api.Kill()
	must.Succeed(t, c.api.Restart(t.Context()))
}

// apply retries, because a new API server creates namespaces and serves CRDs asynchronously.
func (c *cluster) apply(t *testing.T, manifest string) {
	t.Helper()
	poll.UntilSuccess(t, "the manifest to be applied", func() error {
		_, err := c.kubectl.RunWithInput(t.Context(), manifest, "apply", "--server-side", "--validate=false", "-f", "-")
		return err
	})
}

func (c *cluster) runKubectl(t *testing.T, args ...string) string {
	t.Helper()
	output, err := c.kubectl.Run(t.Context(), args...)
	must.Succeed(t, err)
	return output
}

func (c *cluster) forceDeleteNamespace(t *testing.T, name string) {
	t.Helper()
	c.runKubectl(t, "delete", "namespace", name, "--wait=false")
	namespace := strings.Replace(c.runKubectl(t, "get", "namespace", name, "-o", "json"), `"kubernetes"`, "", 1)
	_, err := c.kubectl.RunWithInput(t.Context(), namespace, "replace", "--raw", "/api/v1/namespaces/"+name+"/finalize", "-f", "-")
	must.Succeed(t, err)
}

func (c *cluster) rewrite(t *testing.T, args ...string) *kmstest.RewriteCommand {
	t.Helper()
	return kmstest.StartRewrite(t, c.kubectl, args...)
}

// assertStoredVersion checks the raw etcd values under /registry/PREFIX. want is a Transit key
// version or "plaintext".
func (c *cluster) assertStoredVersion(t *testing.T, prefix, want string) {
	t.Helper()
	keys, err := c.etcd.Keys(t.Context(), "/registry/"+prefix)
	if err != nil || len(keys) == 0 {
		t.Fatalf("etcd has %d keys for %s: %v", len(keys), prefix, err)
	}
	for _, key := range keys {
		value, err := c.etcd.Get(t.Context(), key)
		must.Succeed(t, err)
		got := "plaintext"
		if envelope, err := framework.ParseEncryptedValue(value); err == nil {
			got = string(envelope.Annotations["transit-key-version.kms.openbao.org"])
		}
		if got != want {
			t.Fatalf("%s is stored with version %s, want %s", key, got, want)
		}
	}
}

// assertEvidence scans etcd and checks the exit code.
func (c *cluster) assertEvidence(t *testing.T, code int, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testenv.Binaries(t).Manager, append([]string{"evidence", c.etcd.Endpoint()}, args...)...)
	if output, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !bytes.Contains(output, []byte("secrets")) {
		t.Errorf("evidence %q: %v, want exit code %d:\n%s", args, err, code, output)
	}
}

func (c *cluster) testDryRun(t *testing.T) {
	c.rewrite(t, "--dry-run", "deployments").AssertExit(t, 0, "found 1 object,", "KiB", webhookName, "2.0 GiB", "assumed")
	c.assertStoredVersion(t, "deployments/", "plaintext")
}

// The NotFound error for the namespace has the same name as the Secret.
func (c *cluster) testMissingNamespace(t *testing.T) {
	c.rewrite(t, "secrets").AssertExit(t, 5, "grafana/grafana", "1 rejected", "kubectl create namespace grafana")
	c.assertStoredVersion(t, "secrets/grafana/", "plaintext")
	c.runKubectl(t, "create", "namespace", "grafana")
	c.rewrite(t, "secrets").AssertExit(t, 0, "1 rewritten")
	c.assertStoredVersion(t, "secrets/grafana/", "1")
}

// No built-in behavior may be mistaken for a change by admission.
func (c *cluster) testAllResources(t *testing.T) {
	resources := strings.Fields(c.runKubectl(t, "api-resources", "--verbs=list,patch", "-o", "name"))
	verifyLiveObjects := []string{"--encryption-config", c.configFile, "--ignore=retained,residual,fragments"}
	c.assertEvidence(t, 4, verifyLiveObjects...)
	c.rewrite(t, resources...).AssertExit(t, 0)
	c.assertEvidence(t, 0, verifyLiveObjects...)
	for _, prefix := range []string{"pods/", "jobs/", "services/specs/", "events/", "clusterroles/", "example.org/things/"} {
		c.assertStoredVersion(t, prefix, "1")
	}
}

// With identity first, every patch decrypts an object. The newest Secret is the last to be patched.
func (c *cluster) testIdentityFirst(t *testing.T) {
	c.runKubectl(t, "create", "secret", "generic", "newest")
	c.loadProviders(t, framework.Identity(), c.kmsProvider())
	for _, resource := range []string{"secrets", "jobs"} {
		c.rewrite(t, "--skip-space-check", resource).AssertExit(t, 4, "writes plaintext", "--allow-plaintext")
	}
	c.assertStoredVersion(t, "secrets/default/newest", "2")

	c.rewrite(t, "--skip-space-check", "--allow-plaintext", "deployments").AssertExit(t, 0, "1 rewritten")
	c.assertStoredVersion(t, "deployments/", "plaintext")
}
