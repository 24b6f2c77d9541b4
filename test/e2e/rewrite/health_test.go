package rewrite

import (
	"errors"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// assertStatus runs the status command, and checks its exit code and output. The cluster has no CRDs.
func assertStatus(t *testing.T, kubectl *framework.Kubectl, code int, substrings ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testenv.Binaries(t).Manager, "status", "--kubeconfig", kubectl.Kubeconfig())
	output, err := cmd.CombinedOutput()
	t.Logf("status:\n%s", output)
	if cmd.ProcessState.ExitCode() != code {
		t.Errorf("status: %v, want exit code %d", err, code)
	}
	for _, want := range substrings {
		if !strings.Contains(strings.Join(strings.Fields(string(output)), " "), want) {
			t.Errorf("the output of status does not contain %q", want)
		}
	}
}

func (c *cluster) testStatusOfEncryptedCluster(t *testing.T) {
	assertStatus(t, c.kubectl, 0, "healthy", "KMS v2 provider "+framework.ProviderName, "listing Secrets works", c.api.URL())
}

// An API server without an EncryptionConfiguration counts no failed reads.
func TestStatusWithoutEncryptionFlags(t *testing.T) {
	etcd := testenv.Etcd(t, framework.EtcdOptions{})
	api := testenv.APIServer(t, framework.APIServerOptions{Etcd: etcd})
	kubectl := testenv.Kubectl(t, api, framework.User{})
	assertStatus(t, kubectl, 4, "not enabled", "docs/quick-start.md")

	must.Succeed(t, etcd.Put(t.Context(), "/registry/secrets/default/a", []byte("k8s:enc:kms:v2:a:ciphertext")))
	poll.UntilSuccess(t, "the watch cache to fail", func() error {
		if _, err := kubectl.Run(t.Context(), "get", "secrets", "--all-namespaces"); err == nil {
			return errors.New("the list succeeds")
		}
		return nil
	})
	assertStatus(t, kubectl, 4, "cluster: failing", "Reads decryption fails", "fails to decrypt objects")
	kmstest.StartRewrite(t, kubectl, "secrets").AssertExit(t, 5, "fails to decrypt objects", "run doctor")
}

// The API server lists identity first, and has cached the keys of all objects.
func (c *cluster) testStoppedProvider(t *testing.T) {
	must.Succeed(t, c.provider.Stop())
	poll.UntilSuccess(t, "the KMS health check to fail", func() error {
		status, _, err := c.api.Check(t.Context(), "/readyz")
		if err == nil && status == http.StatusOK {
			err = errors.New("the API server is ready")
		}
		return err
	})
	assertStatus(t, c.kubectl, 4, "KMS health check fails")
	c.rewrite(t, "--skip-space-check", "--ignore-plans", "clusterroles").AssertExit(t, 4, "did not start", "KMS health check fails")
	c.assertStoredVersion(t, "clusterroles/", "2")

	c.rewrite(t, "--skip-space-check", "--allow-plaintext", "clusterroles").AssertExit(t, 0)
	c.assertStoredVersion(t, "clusterroles/", "plaintext")
}

// An API server that does not encrypt Secrets considers plaintext up to date, so a rewrite writes nothing.
func (c *cluster) testUnencryptedSecrets(t *testing.T) {
	c.etcd = testenv.Etcd(t, framework.EtcdOptions{})
	c.provider = testenv.Provider(t, c.bao, framework.ProviderConfig{})
	c.api.Kill()
	writeResources := func(resources ...string) {
		providers := []framework.EncryptionProvider{c.kmsProvider(), framework.Identity()}
		must.Succeed(t, framework.EncryptionConfig{{Resources: resources, Providers: providers}}.Write(c.configFile))
	}
	writeResources("secret", "configmaps")
	c.api = testenv.APIServer(t, framework.APIServerOptions{Etcd: c.etcd, EncryptionConfig: c.configFile})
	c.kubectl = testenv.Kubectl(t, c.api, framework.User{})
	c.apply(t, `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}`)
	c.apply(t, `{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}}`)
	assertStatus(t, c.kubectl, 4, "does not list Secrets")
	c.rewrite(t, "secrets").AssertExit(t, 4, "remain in plaintext", "does not list Secrets")
	c.assertStoredVersion(t, "secrets/", "plaintext")

	writeResources("secrets", "configmaps")
	c.restartAPIServer(t)
	c.rewrite(t, "secrets").AssertExit(t, 0, "1 rewritten")
	c.assertStoredVersion(t, "secrets/", "2") // an earlier step has rotated the key
	c.rewrite(t, "secrets").AssertExit(t, 0, "0 rewritten")
	assertStatus(t, c.kubectl, 0, "healthy as far as checked")
}

// An API server that starts with an unreadable Secret, as it can after a restore of etcd, never becomes ready.
func (c *cluster) testUnreadableSecret(t *testing.T) {
	c.etcd = testenv.Etcd(t, framework.EtcdOptions{})
	c.provider = testenv.Provider(t, c.bao, framework.ProviderConfig{})
	c.writeProviders(t, c.kmsProvider())
	must.Succeed(t, c.etcd.Put(t.Context(), "/registry/secrets/default/a", []byte("k8s:enc:kms:v2:other:ciphertext")))
	c.api = testenv.APIServer(t, framework.APIServerOptions{Etcd: c.etcd, EncryptionConfig: c.configFile,
		StartupPath: "/readyz?exclude=informer-sync&exclude=poststarthook/storage-readiness"})
	c.kubectl = testenv.Kubectl(t, c.api, framework.User{})
	assertStatus(t, c.kubectl, 4, "informer-sync")
	c.rewrite(t, "secrets").AssertExit(t, 5, "fails to decrypt objects", "kubectl baokms evidence", "no matching prefix found")
}
