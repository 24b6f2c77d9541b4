package provider

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestSecretLifecycle verifies the core data path. A Secret is stored encrypted in etcd and bound
// to its key. It is readable after OpenBao is sealed and restarted, after the provider is stopped
// or killed, and after the API server restarts.
func TestSecretLifecycle(t *testing.T) {
	testenv.RequireOpenBao(t, "the cluster ID in the node report")
	t.Parallel()
	c := kmstest.NewCluster(t)
	n := c.StartNode(nil)

	n.MustCreateSecret("first")
	_, err := n.Client().CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "first"}, Data: map[string]string{"value": "example"},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	stored := c.StoredSecret("first")
	active := kmstest.ReadRegistry(t, n.Provider).Active()
	if stored.Provider != framework.ProviderName || stored.KeyID != active.KeyID || active.Version != 1 {
		t.Errorf("stored provider %q and key ID %q do not match the active key %+v", stored.Provider, stored.KeyID, active)
	}
	if !strings.HasPrefix(string(stored.EncryptedDEKSource), "vault:v1:") {
		t.Error("the seed is not wrapped by version 1 of a Transit key")
	}
	for key, want := range map[string]string{
		"provider.kms.openbao.org":            "openbao-transit",
		"transit-key-version.kms.openbao.org": "1",
		"aad-version.kms.openbao.org":         "v1",
	} {
		if got := string(stored.Annotations[key]); got != want {
			t.Errorf("annotation %s is %q, want %q", key, got, want)
		}
	}
	if len(stored.Annotations) != 7 {
		t.Errorf("got %d annotations, want 7 when no OpenBao namespace is configured", len(stored.Annotations))
	}

	// The node report identifies OpenBao by the hash of its cluster ID.
	var bao struct {
		ClusterID string `json:"cluster_id"`
	}
	must.Succeed(t, c.OpenBao.Root().Do(t.Context(), http.MethodGet, "sys/health", nil, &bao))
	nodeReport := getReportDocument[report.NodeReport](t, n.Provider, "/v1/report")
	if got := nodeReport.OpenBaoClusterIDHash; bao.ClusterID == "" || got != identity.Hash(bao.ClusterID) {
		t.Errorf("OpenBaoClusterIDHash = %q, want the hash of %q", got, bao.ClusterID)
	}

	// The API server's health check reflects the provider's health.
	waitForKMSHealth := func(healthy bool) {
		t.Helper()
		poll.UntilSuccess(t, fmt.Sprintf("the API server to report KMS healthy=%v", healthy), func() error {
			code, body, err := n.APIServer.Check(t.Context(), "/healthz/kms-providers")
			if err == nil && (code == http.StatusOK) != healthy {
				err = fmt.Errorf("%d: %s", code, body)
			}
			return err
		})
	}
	waitForKMSHealth(true)
	if err := c.OpenBao.Seal(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r := kmstest.WaitForHealthz(t, n.Provider, "metadata_read_failed"); r.MetadataErrorClass != "openbao_sealed" {
		t.Errorf("metadata_error_class %q, want openbao_sealed", r.MetadataErrorClass)
	}
	waitForKMSHealth(false)
	if err := c.OpenBao.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	kmstest.WaitForReady(t, n.Provider)
	waitForKMSHealth(true)
	c.AssertSecretsDecryptable(n)

	// A graceful shutdown removes the socket and keeps the state.
	if err := n.Provider.Stop(); err != nil {
		t.Fatal(err)
	}
	if code, ok := n.Provider.ExitCode(); !ok || code != 0 || !strings.Contains(n.Provider.Logs(), `"message":"serve.shutdown"`) {
		t.Errorf("exit code %d after SIGTERM, want 0 and serve.shutdown in the log", code)
	}
	if _, err := os.Lstat(n.Provider.Files.Socket); !os.IsNotExist(err) {
		t.Errorf("the socket was not removed: %v", err)
	}
	if err := n.Provider.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.AssertSecretsDecryptable(n)
	n.Provider.Kill()
	if err := errors.Join(n.Provider.Start(t.Context()), n.APIServer.Restart(t.Context())); err != nil {
		t.Fatal(err)
	}
	n.MustVerifySecret("first")
	m, err := n.Client().CoreV1().ConfigMaps("default").Get(t.Context(), "first", metav1.GetOptions{})
	if err != nil || m.Data["value"] != "example" {
		t.Errorf("ConfigMap data after the restart = %v, %v; want the original value", m.Data, err)
	}
	n.MustCreateSecret("after")
	n.MustVerifySecret("after")
	if got := kmstest.ReadRegistry(t, n.Provider); got.Generation != 1 || got.Active() != active {
		t.Errorf("the registry changed without a rotation: %+v", got)
	}
}
