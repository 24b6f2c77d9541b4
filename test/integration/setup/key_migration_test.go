//go:build e2e

package setup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/docs"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// These tests follow docs/migrate-key.md. They are slow because the API server reloads its
// EncryptionConfiguration only once a minute.

// keyMigration is a node with an API server that migrates from old to the embedded node's provider.
type keyMigration struct {
	*migration
	old    *node
	server *apiServer
}

// TestKeyMigration moves to another OpenBao under load, without restarting the API server.
func TestKeyMigration(t *testing.T) {
	t.Parallel()
	m := newKeyMigration(t, newNode(t, config.MethodAppRole), framework.APIServerOptions{Etcd: testenv.Etcd(t, framework.EtcdOptions{})})
	must(t, m.createSecret("before"))
	stopLoad := m.startLoad()
	m.startNewProvider(testenv.OpenBao(t, framework.OpenBaoOptions{NoSetup: true}), "new-key")
	reloadAll("prepare", m)
	reloadAll("encrypt", m)
	m.rewriteAndAssertUnused(m.old.options.ProviderName)
	reloadAll("finish", m)
	m.deleteOldKey()
	must(t, m.old.provider.Stop())
	stopLoad()
	m.assertReadableAfterRestart(m.names...)
}

func TestKeyMigrationFromDecryptOnlyProvider(t *testing.T) {
	t.Parallel()
	m := newKeyMigration(t, newNode(t, config.MethodJWT),
		framework.APIServerOptions{Etcd: testenv.Etcd(t, framework.EtcdOptions{}), StartupPath: "/livez"})
	must(t, m.createSecret("before"))
	m.enableOldKeySetting("exportable")
	m.enableOldKeySetting("allow_plaintext_backup")
	m.startNewProvider(m.old.openBao, "new-key")
	m.waitForResponse("/readyz", `\[-\]kms-providers`)

	m.runStep("prepare")
	m.waitForResponse("/metrics", `automatic_reloads_total.*status="failure"`)
	must(t, m.verifySecret("before"))
	must(t, m.server.Restart(t.Context()))
	if err := m.verifySecret("before"); err == nil || !strings.Contains(err.Error(), "nil transformer") {
		t.Errorf("read after a restart = %v, want the error that the guide describes", err)
	}

	m.restartOldProvider(m.readOldConfig() + doctest.Code(t, docs.MigrateKey, "allow-exportable-key"))
	want := maps.Clone(skippedAfterStart)
	want["transit.profile"] = report.Warn
	m.old.assertDoctorPasses(t, want)
	if !strings.Contains(m.old.provider.Logs(), "exportable_key_allowed") {
		t.Error("the provider did not log exportable_key_allowed")
	}
	m.waitForResponse("/readyz", "^ok$")
	must(t, m.verifySecret("before"))
	m.restartWith("encrypt")
	m.waitForResponse("/readyz", "^ok$")
	must(t, m.createSecret("after"))
	m.rewriteAndAssertUnused(m.old.options.ProviderName)
	m.runStep("finish")
	m.deleteOldKey()
	m.assertReadableAfterRestart("before", "after")
}

func TestKeyMigrationFromMistypedIdentity(t *testing.T) {
	t.Parallel()
	first := newNode(t, config.MethodJWT)
	second := *first
	second.root, second.options.ClusterID = testenv.Dir(t), "workload-typo"
	second.runInit(t, "generated")
	shared := framework.APIServerOptions{Etcd: testenv.Etcd(t, framework.EtcdOptions{}), CA: testenv.CA(t)}
	correct, mistyped := newKeyMigration(t, first, shared), newKeyMigration(t, &second, shared)
	must(t, correct.createSecret("correct"))
	must(t, mistyped.createSecret("mistyped"))
	if correct.verifySecret("mistyped") == nil || mistyped.verifySecret("correct") == nil {
		t.Fatal("an API server can read the data of the other identity")
	}

	second.options.ClusterID = first.options.ClusterID
	both := []*keyMigration{correct, mistyped}
	for _, m := range both {
		must(t, m.old.provider.Restart(t.Context())) // clears identity_drift
		m.startNewProvider(first.openBao, first.options.TransitKey)
	}
	reloadAll("prepare", both...)
	reloadAll("encrypt", both...)
	for _, m := range both {
		m.rewriteIndividually()
	}
	correct.rewriteAndAssertUnused(first.options.ProviderName)
	for _, m := range both {
		m.runStep("finish")
		m.assertReadableAfterRestart("correct", "mistyped")
	}
}

// TestKeyMigrationInMemoryMode recovers a hosted control plane whose only sidecar ran with a typo.
// As in a pod rollout, the API server restarts with each change and loses its cached keys.
func TestKeyMigrationInMemoryMode(t *testing.T) {
	t.Parallel()
	m := newKeyMigration(t, newNode(t, config.MethodJWT),
		framework.APIServerOptions{Etcd: testenv.Etcd(t, framework.EtcdOptions{}), StartupPath: "/livez"})
	correct, _, _ := strings.Cut(m.readOldConfig(), "\nstate:")
	correct += "\nstate: {mode: memory}\n"
	mistyped := regexp.MustCompile(`(?m)^ +fingerprint: .*`).ReplaceAllString(correct, "")
	mistyped = regexp.MustCompile(`clusterId: .*`).ReplaceAllString(mistyped, "clusterId: workload-typo")
	must(t, m.createSecret("correct"))
	m.restartOldProvider(mistyped)
	must(t, m.server.Restart(t.Context()))
	must(t, m.createSecret("mistyped"))
	if m.verifySecret("correct") == nil {
		t.Fatal("the API server can read the data of the other identity")
	}
	m.waitForResponse("/readyz", `\[-\]kms-providers`)

	m.startNewProvider(m.old.openBao, m.old.options.TransitKey)
	otherIdentity := doctest.Code(t, docs.MigrateKey, "other-identity")
	m.restartOldProvider(mistyped + strings.ReplaceAll(otherIdentity, "workload-typo", m.old.options.ClusterID))
	m.restartWith("prepare")
	if m.verifySecret("correct") == nil {
		t.Fatal("migration.otherIdentity made the data of the other identity readable")
	}
	// The provider has now seen the other identity's data, and must still encrypt for this restart.
	m.restartWith("encrypt")
	m.rewriteIndividually()
	m.restartOldProvider(correct + otherIdentity)
	m.restartWith("encrypt")
	m.rewriteIndividually()
	m.runStep("finish")
	m.assertReadableAfterRestart("correct", "mistyped")
}

// newKeyMigration starts the old provider and an API server that uses only that provider.
func newKeyMigration(t *testing.T, old *node, o framework.APIServerOptions) *keyMigration {
	t.Helper()
	old.installAndVerify(t)
	o.EncryptionConfig = filepath.Join(old.root, "active.yaml")
	o.Flags = []string{"--encryption-provider-config-automatic-reload=true"}
	final := kmstest.ReadFile(t, filepath.Join(old.dir, "encryption-config-final.yaml"))
	must(t, os.WriteFile(o.EncryptionConfig, []byte(old.relocatePaths(final)), 0o600))
	s := &apiServer{APIServer: testenv.APIServer(t, o), encryptionConfig: o.EncryptionConfig}
	s.kubeconfig = testenv.Kubectl(t, s.APIServer, framework.User{}).Kubeconfig()
	m := &keyMigration{migration: &migration{t: t, etcd: o.Etcd, servers: []*apiServer{s}}, old: old, server: s}
	m.waitForResponse("/readyz", "^ok$")
	return m
}

// startNewProvider generates, installs and starts the second provider on the same node.
func (m *keyMigration) startNewProvider(bao *framework.OpenBao, key string) {
	m.t.Helper()
	next := *m.old
	next.instance++
	next.openBao, next.options.Address, next.options.CA = bao, bao.Address(), bao.CAFile()
	next.options.TransitKey, next.options.KeyLineage, next.options.ProviderName = key, key, "new-provider"
	next.options.MigrateFrom = filepath.Join(m.old.dir, "encryption-config-final.yaml")
	next.runInit(m.t, "new-key")
	next.installAndVerify(m.t)
	next.relocateFiles(m.t)
	m.node = &next
}

func (m *keyMigration) runStep(marker string) string {
	m.t.Helper()
	return m.runScript(m.server, doctest.Code(m.t, docs.MigrateKey, marker))
}

func (m *keyMigration) readOldConfig() string {
	m.t.Helper()
	return kmstest.ReadFile(m.t, m.old.relocatePaths(m.old.instance.ConfigPath()))
}

func (m *keyMigration) restartOldProvider(configText string) {
	m.t.Helper()
	must(m.t, os.WriteFile(m.old.relocatePaths(m.old.instance.ConfigPath()), []byte(configText), 0o640))
	must(m.t, m.old.provider.Restart(m.t.Context()))
}

// rewriteIndividually rewrites the Secrets that this node can read.
func (m *keyMigration) rewriteIndividually() {
	m.t.Helper()
	keys, err := m.etcd.Keys(m.t.Context(), "/registry/secrets/")
	must(m.t, err)
	must(m.t, os.WriteFile(filepath.Join(m.dir, "keys.txt"), []byte(strings.Join(keys, "\n\n")), 0o600))
	m.t.Log(m.runStep("rewrite-individually"))
}

// restartWith installs an EncryptionConfiguration and restarts the API server, which is faster than
// a reload.
func (m *keyMigration) restartWith(marker string) {
	m.t.Helper()
	m.runStep(marker)
	must(m.t, m.server.Restart(m.t.Context()))
}

// reloadAll installs an EncryptionConfiguration and waits until every API server has loaded it.
func reloadAll(marker string, nodes ...*keyMigration) {
	for _, m := range nodes {
		m.runStep(marker)
	}
	for _, m := range nodes {
		hash := sha256.Sum256([]byte(kmstest.ReadFile(m.t, m.server.encryptionConfig)))
		m.waitForResponse("/metrics", fmt.Sprintf("last_config_info.*%x", hash))
	}
}

// waitForResponse waits until the API server's response for path matches a regular expression.
func (m *keyMigration) waitForResponse(path, pattern string) {
	m.t.Helper()
	poll.Eventually(m.t, func() (bool, error) {
		_, body, err := m.server.Check(m.t.Context(), path)
		return regexp.MustCompile(pattern).MatchString(body), err
	}).WithPolling(2*time.Second).WithTimeout(time.Minute+poll.Timeout).Should(gomega.BeTrue(), "waiting for %s in %s", pattern, path)
}

func (m *keyMigration) createSecret(name string) error {
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, StringData: map[string]string{"value": name}}
	_, err := testenv.Client(m.t, m.server.APIServer).CoreV1().Secrets("default").Create(m.t.Context(), secret, metav1.CreateOptions{})
	if err == nil {
		m.names = append(m.names, name)
	}
	return err
}

func (m *keyMigration) verifySecret(name string) error {
	secret, err := testenv.Client(m.t, m.server.APIServer).CoreV1().Secrets("default").Get(m.t.Context(), name, metav1.GetOptions{})
	if err == nil && string(secret.Data["value"]) != name {
		return fmt.Errorf("%s has the unexpected value %q", name, secret.Data["value"])
	}
	return err
}

// startLoad writes new Secrets and reads older ones until stop is called. Any error fails the test.
func (m *keyMigration) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for range time.Tick(200 * time.Millisecond) {
			if ctx.Err() != nil {
				return
			}
			if err := m.createSecret(fmt.Sprint("load-", len(m.names))); err != nil {
				m.t.Errorf("writing during the migration: %v", err)
			}
			if err := m.verifySecret(m.names[len(m.names)/2]); err != nil {
				m.t.Errorf("reading during the migration: %v", err)
			}
		}
	})
	m.t.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

func (m *keyMigration) oldKeyPath() string {
	return m.old.options.TransitMount + "/keys/" + m.old.options.TransitKey
}

func (m *keyMigration) enableOldKeySetting(name string) {
	m.t.Helper()
	must(m.t, m.old.openBao.Root().Do(m.t.Context(), http.MethodPost, m.oldKeyPath()+"/config", map[string]any{name: true}, nil))
}

func (m *keyMigration) deleteOldKey() {
	m.t.Helper()
	m.enableOldKeySetting("deletion_allowed")
	must(m.t, m.old.openBao.Root().Do(m.t.Context(), http.MethodDelete, m.oldKeyPath(), nil, nil))
}

// assertReadableAfterRestart reads the Secrets without the old provider and without any cached key.
func (m *keyMigration) assertReadableAfterRestart(names ...string) {
	m.t.Helper()
	must(m.t, m.old.provider.Stop())
	must(m.t, m.provider.Restart(m.t.Context()))
	must(m.t, m.server.Restart(m.t.Context()))
	m.waitForResponse("/readyz", "^ok$")
	for _, name := range names {
		must(m.t, m.verifySecret(name))
	}
	m.t.Logf("read %d Secrets", len(names))
}
