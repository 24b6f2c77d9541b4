package verdicts

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// The table's oracle cannot judge these states: they last only until the API server restarts, and their
// verdicts depend on the order of its reloads and writes.

// reloadInterval is the time between two checks of the EncryptionConfiguration by an API server.
const reloadInterval = time.Minute

// reloadingCluster has one provider, and API servers that reload their EncryptionConfiguration.
type reloadingCluster struct {
	*kmstest.Cluster
	t        *testing.T
	provider *framework.Provider
	kms      framework.EncryptionProvider
}

// reloadingServer is an API server with its own EncryptionConfiguration.
type reloadingServer struct {
	*kmstest.Node
	t       *testing.T
	file    string
	kubectl *framework.Kubectl
}

func newReloadingCluster(t *testing.T) *reloadingCluster {
	t.Helper()
	c := &reloadingCluster{Cluster: kmstest.NewCluster(t), t: t}
	c.provider = testenv.Provider(t, c.OpenBao, framework.ProviderConfig{})
	c.kms = framework.KMS(framework.ProviderName, c.provider.Files.Socket)
	return c
}

func (c *reloadingCluster) startServer(providers ...framework.EncryptionProvider) *reloadingServer {
	c.t.Helper()
	s := &reloadingServer{Node: c.AddNode(c.provider), t: c.t, file: filepath.Join(testenv.Dir(c.t), "encryption.yaml")}
	s.writeProviders(providers...)
	s.APIServer = testenv.APIServer(c.t, framework.APIServerOptions{
		Etcd: c.Etcd, CA: c.CA, EncryptionConfig: s.file, Flags: []string{"--encryption-provider-config-automatic-reload=true"},
	})
	s.kubectl = testenv.Kubectl(c.t, s.APIServer, framework.User{})
	return s
}

func (c *reloadingCluster) assertPlaintext(secret string, want bool) {
	c.t.Helper()
	value, err := c.Etcd.Get(c.t.Context(), secretsPrefix+secret)
	must.Succeed(c.t, err)
	if got := bytes.Contains(value, []byte(kmstest.SecretMarker)); got != want {
		c.t.Fatalf("etcd contains the plaintext of %s: %t, want %t", secret, got, want)
	}
}

func (s *reloadingServer) writeProviders(providers ...framework.EncryptionProvider) {
	s.t.Helper()
	must.Succeed(s.t, framework.EncryptSecrets(providers...).Write(s.file))
}

// waitForReload waits for the first reload with the given result, which is success or failure.
func (s *reloadingServer) waitForReload(result string) {
	s.t.Helper()
	poll.Eventually(s.t, func() error {
		_, metrics, err := s.APIServer.Check(s.t.Context(), "/metrics")
		for line := range strings.Lines(metrics) {
			if strings.Contains(line, "automatic_reload_last_timestamp_seconds{") && strings.Contains(line, fmt.Sprintf("status=%q", result)) {
				return nil
			}
		}
		return fmt.Errorf("the metrics show no reload with the status %s (error: %w)", result, err)
	}).WithTimeout(reloadInterval + poll.Timeout).WithPolling(commandInterval).Should(gomega.Succeed())
}

func (s *reloadingServer) deleteSecret(name string) {
	s.t.Helper()
	must.Succeed(s.t, s.Client().CoreV1().Secrets("default").Delete(s.t.Context(), name, metav1.DeleteOptions{}))
}

func (s *reloadingServer) assertStatus(code int, reason string) {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), testenv.Binaries(s.t).Manager, "status", "--output=json", "--kubeconfig", s.kubectl.Kubeconfig())
	if output, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !bytes.Contains(output, []byte(reason)) {
		s.t.Errorf("status: %v, want exit code %d and the reason %q:\n%s", err, code, reason, output)
	}
}

func TestStatusAfterFaultyReloads(t *testing.T) {
	t.Parallel()
	c := newReloadingCluster(t)
	s := c.startServer(c.kms)
	s.MustCreateSecret("encrypted")

	must.Succeed(t, os.WriteFile(s.file, []byte("kind: [\n"), 0o600))
	s.waitForReload("failure")
	s.assertStatus(4, "encryption_config_reload_fails")

	// The API server retries a failed reload sooner than it checks for a change.
	s.writeProviders(framework.Identity(), c.kms)
	s.waitForReload("success")
	s.assertStatus(0, "no_encrypted_writes")

	s.MustCreateSecret("temporary")
	c.assertPlaintext("temporary", true)
	s.deleteSecret("temporary")
	s.assertStatus(6, "undated_plaintext")

	s.MustCreateSecret("advised")
	s.assertStatus(4, "plaintext_read")
}

// The API server has written only plaintext, and another one has rewritten it.
func TestStatusOfIdleServerAfterReload(t *testing.T) {
	t.Parallel()
	c := newReloadingCluster(t)
	idle := c.startServer(framework.Identity(), c.kms)
	idle.MustCreateSecret("kept")
	idle.MustCreateSecret("deleted")
	idle.writeProviders(c.kms, framework.Identity())
	active := c.startServer(c.kms, framework.Identity())
	idle.waitForReload("success")
	active.RewriteObjects("deleted")
	active.RewriteObjects("kept")
	active.deleteSecret("deleted")
	c.assertPlaintext("kept", false)
	must.Succeed(t, active.APIServer.Stop())
	idle.assertStatus(0, "no_encrypted_writes")
}

// A reload removes the provider of a Secret that is neither the oldest nor the newest.
func TestStatusRepeatsFailedReadAfterReload(t *testing.T) {
	t.Parallel()
	c := newReloadingCluster(t)
	s, other := c.startServer(c.kms, framework.Identity()), c.startServer(framework.Identity(), c.kms)
	s.MustCreateSecret("oldest")
	other.MustCreateSecret("stranded")
	must.Succeed(t, other.APIServer.Stop())
	s.writeProviders(c.kms)
	s.waitForReload("success")
	s.MustCreateSecret("newest")
	if s.VerifySecret("stranded") == nil {
		t.Fatal("the API server still reads plaintext")
	}
	s.assertStatus(4, "reads_fail")
}

// A reload puts identity first for Secrets, while another resource group remains encrypted.
func TestStatusIgnoresWritesOfAnotherResourceGroup(t *testing.T) {
	t.Parallel()
	c := newReloadingCluster(t)
	s := c.startServer(c.kms)
	s.MustCreateSecret("encrypted")
	second := framework.KMS("second", c.provider.Files.Socket)
	configuration := framework.EncryptionConfig{
		{Resources: []string{"secrets"}, Providers: []framework.EncryptionProvider{framework.Identity(), c.kms}},
		{Resources: []string{"configmaps"}, Providers: []framework.EncryptionProvider{second, framework.Identity()}},
	}
	must.Succeed(t, configuration.Write(s.file))
	s.waitForReload("success")
	configMap := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "encrypted"}}
	_, err := s.Client().CoreV1().ConfigMaps("default").Create(t.Context(), configMap, metav1.CreateOptions{})
	must.Succeed(t, err)
	s.assertStatus(0, "no_encrypted_writes")

	s.MustCreateSecret("temporary")
	c.assertPlaintext("temporary", true)
	s.deleteSecret("temporary")
	s.assertStatus(6, "undated_plaintext")
}
