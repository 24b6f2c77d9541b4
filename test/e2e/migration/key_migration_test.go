// Package migration follows docs/migrate-key.md. The tests are slow because the API server reloads
// its EncryptionConfiguration only once a minute.
package migration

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
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 4) }

// keyMigration is a node with an API server that migrates from old to the embedded node's provider.
type keyMigration struct {
	*setuptest.Migration
	old    *setuptest.Node
	server *setuptest.APIServer
}

// TestKeyMigration moves to another OpenBao under load, without restarting the API server.
func TestKeyMigration(t *testing.T) {
	t.Parallel()
	m := newKeyMigration(t, setuptest.NewNode(t, config.MethodAppRole), framework.APIServerOptions{Etcd: testenv.Etcd(t, framework.EtcdOptions{})})
	must.Succeed(t, m.createSecret("before"))
	stopLoad := m.startLoad()
	m.startNewProvider(testenv.OpenBao(t, framework.OpenBaoOptions{NoSetup: true}), "new-key")
	reloadAll("prepare", m)
	reloadAll("encrypt", m)
	m.RewriteAndAssertUnused(m.old.Options.ProviderName)
	reloadAll("finish", m)
	m.deleteOldKey()
	must.Succeed(t, m.old.Provider.Stop())
	stopLoad()
	m.assertReadableAfterRestart(m.Names...)
}

func TestKeyMigrationFromDecryptOnlyProvider(t *testing.T) {
	t.Parallel()
	m := newKeyMigration(t, setuptest.NewNode(t, config.MethodJWT),
		framework.APIServerOptions{Etcd: testenv.Etcd(t, framework.EtcdOptions{}), StartupPath: "/livez"})
	must.Succeed(t, m.createSecret("before"))
	m.enableOldKeySetting("exportable")
	m.enableOldKeySetting("allow_plaintext_backup")
	m.startNewProvider(m.old.OpenBao, "new-key")
	m.waitForResponse("/readyz", `\[-\]kms-providers`)

	m.runStep("prepare")
	m.waitForResponse("/metrics", `automatic_reloads_total.*status="failure"`)
	must.Succeed(t, m.verifySecret("before"))
	must.Succeed(t, m.server.Restart(t.Context()))
	if err := m.verifySecret("before"); err == nil || !strings.Contains(err.Error(), "nil transformer") {
		t.Errorf("read after a restart = %v, want the error that the guide describes", err)
	}

	m.restartOldProvider(m.readOldConfig() + doctest.Code(t, docs.MigrateKey, "allow-exportable-key"))
	want := maps.Clone(setuptest.SkippedAfterStart)
	want["transit.profile"] = report.Warn
	m.old.AssertDoctorPasses(t, want)
	if !strings.Contains(m.old.Provider.Logs(), "exportable_key_allowed") {
		t.Error("the provider did not log exportable_key_allowed")
	}
	m.waitForResponse("/readyz", "^ok$")
	must.Succeed(t, m.verifySecret("before"))
	m.restartWith("encrypt")
	m.waitForResponse("/readyz", "^ok$")
	must.Succeed(t, m.createSecret("after"))
	m.RewriteAndAssertUnused(m.old.Options.ProviderName)
	m.runStep("finish")
	m.deleteOldKey()
	m.assertReadableAfterRestart("before", "after")
}

func TestKeyMigrationFromMistypedIdentity(t *testing.T) {
	t.Parallel()
	first := setuptest.NewNode(t, config.MethodJWT)
	second := *first
	second.Root, second.Options.ClusterID = testenv.Dir(t), "workload-typo"
	second.Options.UseExistingKey = true
	second.RunInit(t, "generated")
	shared := framework.APIServerOptions{Etcd: testenv.Etcd(t, framework.EtcdOptions{}), CA: testenv.CA(t)}
	correct, mistyped := newKeyMigration(t, first, shared), newKeyMigration(t, &second, shared)
	must.Succeed(t, correct.createSecret("correct"))
	must.Succeed(t, mistyped.createSecret("mistyped"))
	if correct.verifySecret("mistyped") == nil || mistyped.verifySecret("correct") == nil {
		t.Fatal("an API server can read the data of the other identity")
	}

	second.Options.ClusterID = first.Options.ClusterID
	both := []*keyMigration{correct, mistyped}
	for _, m := range both {
		must.Succeed(t, m.old.Provider.Restart(t.Context())) // clears identity_drift if there is no pin
		m.startNewProvider(first.OpenBao, first.Options.TransitKey)
	}
	reloadAll("prepare", both...)
	reloadAll("encrypt", both...)
	for _, m := range both {
		m.rewriteIndividually()
	}
	correct.RewriteAndAssertUnused(first.Options.ProviderName)
	for _, m := range both {
		m.runStep("finish")
		m.assertReadableAfterRestart("correct", "mistyped")
	}
}

// TestKeyMigrationInMemoryMode recovers a hosted control plane whose only sidecar ran with a typo.
// As in a pod rollout, the API server restarts with each change and loses its cached keys.
func TestKeyMigrationInMemoryMode(t *testing.T) {
	t.Parallel()
	m := newKeyMigration(t, setuptest.NewNode(t, config.MethodJWT),
		framework.APIServerOptions{Etcd: testenv.Etcd(t, framework.EtcdOptions{}), StartupPath: "/livez"})
	correct, _, _ := strings.Cut(m.readOldConfig(), "\nstate:")
	correct += "\nstate: {mode: memory}\n"
	// Only a provider without a pin stops for the other identity's data.
	correct = regexp.MustCompile(`(?m)^ +(mountAccessor|pinnedVersion|number|createdAt):.*`).ReplaceAllString(correct, "")
	mistyped := regexp.MustCompile(`(?m)^ +fingerprint: .*`).ReplaceAllString(correct, "")
	mistyped = regexp.MustCompile(`clusterId: .*`).ReplaceAllString(mistyped, "clusterId: workload-typo")
	must.Succeed(t, m.createSecret("correct"))
	m.restartOldProvider(mistyped)
	must.Succeed(t, m.server.Restart(t.Context()))
	must.Succeed(t, m.createSecret("mistyped"))
	if m.verifySecret("correct") == nil {
		t.Fatal("the API server can read the data of the other identity")
	}
	m.waitForResponse("/readyz", `\[-\]kms-providers`)

	m.startNewProvider(m.old.OpenBao, m.old.Options.TransitKey)
	otherIdentity := doctest.Code(t, docs.MigrateKey, "other-identity")
	m.restartOldProvider(mistyped + strings.ReplaceAll(otherIdentity, "workload-typo", m.old.Options.ClusterID))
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
func newKeyMigration(t *testing.T, old *setuptest.Node, o framework.APIServerOptions) *keyMigration {
	t.Helper()
	old.InstallAndVerify(t)
	o.EncryptionConfig = filepath.Join(old.Root, "active.yaml")
	o.Flags = []string{"--encryption-provider-config-automatic-reload=true"}
	final := kmstest.ReadFile(t, filepath.Join(old.Dir, "encryption-config-final.yaml"))
	must.Succeed(t, os.WriteFile(o.EncryptionConfig, []byte(old.RelocatePaths(final)), 0o600))
	s := &setuptest.APIServer{APIServer: testenv.APIServer(t, o), EncryptionConfig: o.EncryptionConfig}
	s.Kubeconfig = testenv.Kubectl(t, s.APIServer, framework.User{}).Kubeconfig()
	m := &keyMigration{Migration: &setuptest.Migration{T: t, Etcd: o.Etcd, Servers: []*setuptest.APIServer{s}}, old: old, server: s}
	m.waitForResponse("/readyz", "^ok$")
	return m
}

// startNewProvider generates, installs and starts the second provider on the same node.
func (m *keyMigration) startNewProvider(bao *framework.OpenBao, key string) {
	m.T.Helper()
	next := *m.old
	next.Instance++
	next.OpenBao, next.Options.Address, next.Options.CA = bao, bao.Address(), bao.CAFile()
	next.Options.TransitKey, next.Options.KeyLineage, next.Options.ProviderName = key, key, "new-provider"
	next.Options.MigrateFrom = filepath.Join(m.old.Dir, "encryption-config-final.yaml")
	next.Options.UseExistingKey = bao == m.old.OpenBao && key == m.old.Options.TransitKey
	next.RunInit(m.T, "new-key")
	next.InstallAndVerify(m.T)
	next.RelocateFiles(m.T)
	m.Node = &next
}

func (m *keyMigration) runStep(marker string) string {
	m.T.Helper()
	return m.RunScript(m.server, doctest.Code(m.T, docs.MigrateKey, marker))
}

func (m *keyMigration) readOldConfig() string {
	m.T.Helper()
	return kmstest.ReadFile(m.T, m.old.RelocatePaths(m.old.Instance.ConfigPath()))
}

func (m *keyMigration) restartOldProvider(configText string) {
	m.T.Helper()
	must.Succeed(m.T, os.WriteFile(m.old.RelocatePaths(m.old.Instance.ConfigPath()), []byte(configText), 0o640))
	must.Succeed(m.T, m.old.Provider.Restart(m.T.Context()))
}

// rewriteIndividually rewrites the Secrets that this node can read.
func (m *keyMigration) rewriteIndividually() {
	m.T.Helper()
	keys, err := m.Etcd.Keys(m.T.Context(), "/registry/secrets/")
	must.Succeed(m.T, err)
	must.Succeed(m.T, os.WriteFile(filepath.Join(m.Dir, "keys.txt"), []byte(strings.Join(keys, "\n\n")), 0o600))
	m.T.Log(m.runStep("rewrite-individually"))
}

// restartWith installs an EncryptionConfiguration and restarts the API server, which is faster than
// a reload.
func (m *keyMigration) restartWith(marker string) {
	m.T.Helper()
	m.runStep(marker)
	must.Succeed(m.T, m.server.Restart(m.T.Context()))
}

// reloadAll installs an EncryptionConfiguration and waits until every API server has loaded it.
func reloadAll(marker string, nodes ...*keyMigration) {
	for _, m := range nodes {
		m.runStep(marker)
	}
	for _, m := range nodes {
		hash := sha256.Sum256([]byte(kmstest.ReadFile(m.T, m.server.EncryptionConfig)))
		m.waitForResponse("/metrics", fmt.Sprintf("last_config_info.*%x", hash))
	}
}

// waitForResponse waits until the API server's response for path matches a regular expression.
func (m *keyMigration) waitForResponse(path, pattern string) {
	m.T.Helper()
	poll.Eventually(m.T, func() (bool, error) {
		_, body, err := m.server.Check(m.T.Context(), path)
		return regexp.MustCompile(pattern).MatchString(body), err
	}).WithPolling(2*time.Second).WithTimeout(time.Minute+poll.Timeout).Should(gomega.BeTrue(), "waiting for %s in %s", pattern, path)
}

func (m *keyMigration) createSecret(name string) error {
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, StringData: map[string]string{"value": name}}
	_, err := testenv.Client(m.T, m.server.APIServer).CoreV1().Secrets("default").Create(m.T.Context(), secret, metav1.CreateOptions{})
	if err == nil {
		m.Names = append(m.Names, name)
	}
	return err
}

func (m *keyMigration) verifySecret(name string) error {
	secret, err := testenv.Client(m.T, m.server.APIServer).CoreV1().Secrets("default").Get(m.T.Context(), name, metav1.GetOptions{})
	if err == nil && string(secret.Data["value"]) != name {
		return fmt.Errorf("%s has the unexpected value %q", name, secret.Data["value"])
	}
	return err
}

// startLoad writes new Secrets and reads older ones until stop is called. Any error fails the test.
func (m *keyMigration) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(m.T.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for range time.Tick(200 * time.Millisecond) {
			if ctx.Err() != nil {
				return
			}
			if err := m.createSecret(fmt.Sprint("load-", len(m.Names))); err != nil {
				m.T.Errorf("writing during the migration: %v", err)
			}
			if err := m.verifySecret(m.Names[len(m.Names)/2]); err != nil {
				m.T.Errorf("reading during the migration: %v", err)
			}
		}
	})
	m.T.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

func (m *keyMigration) oldKeyPath() string {
	return m.old.Options.TransitMount + "/keys/" + m.old.Options.TransitKey
}

func (m *keyMigration) enableOldKeySetting(name string) {
	m.T.Helper()
	must.Succeed(m.T, m.old.OpenBao.Root().Do(m.T.Context(), http.MethodPost, m.oldKeyPath()+"/config", map[string]any{name: true}, nil))
}

func (m *keyMigration) deleteOldKey() {
	m.T.Helper()
	m.enableOldKeySetting("deletion_allowed")
	must.Succeed(m.T, m.old.OpenBao.Root().Do(m.T.Context(), http.MethodDelete, m.oldKeyPath(), nil, nil))
}

// assertReadableAfterRestart reads the Secrets without the old provider and without any cached key.
func (m *keyMigration) assertReadableAfterRestart(names ...string) {
	m.T.Helper()
	must.Succeed(m.T, m.old.Provider.Stop())
	must.Succeed(m.T, m.Provider.Restart(m.T.Context()))
	must.Succeed(m.T, m.server.Restart(m.T.Context()))
	m.waitForResponse("/readyz", "^ok$")
	for _, name := range names {
		must.Succeed(m.T, m.verifySecret(name))
	}
	m.T.Logf("read %d Secrets", len(names))
}
