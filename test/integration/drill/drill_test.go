// Package drill tests restore drills against real OpenBao servers.
package drill

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onsi/gomega"
	"github.com/openbao/openbao/api/v2"

	"github.com/baokms/baokms/internal/controller/openbaocluster/drill"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 3) }

const liveConfig = `
api_addr                        = "http://%[1]s"
cluster_addr                    = "https://%[2]s"
unsafe_allow_api_audit_creation = true
listener "tcp" {
  address         = %[1]q
  cluster_address = %[2]q
  tls_disable     = true
}
storage "raft" {
  path                   = %[3]q
  performance_multiplier = 1
}
`

func staticSeal(hexByte string) string {
	return fmt.Sprintf(`seal "static" { current_key_id = "2026", current_key = %q }`, strings.Repeat(hexByte, 32))
}

// startLiveServer returns a server with the canary, and its root client.
func startLiveServer(t *testing.T) (*framework.Process, *api.Client) {
	t.Helper()
	g, dir, address := gomega.NewWithT(t), t.TempDir(), testenv.Address(t)
	configFile := filepath.Join(dir, "config.hcl")
	config := fmt.Sprintf(liveConfig, address, testenv.Address(t), dir) + staticSeal("ab")
	g.Expect(os.WriteFile(configFile, []byte(config), 0o600)).To(gomega.Succeed())
	server, err := framework.Run(nil, testenv.Binaries(t).OpenBao, "server", "-config="+configFile)
	g.Expect(err).NotTo(gomega.HaveOccurred())
	t.Cleanup(server.Kill)
	client, err := api.NewClient(&api.Config{Address: "http://" + address, DisableEnvironment: true})
	g.Expect(err).NotTo(gomega.HaveOccurred())
	poll.UntilSuccess(t, "the listener", func() error { _, err := client.Sys().InitStatus(); return err })
	response, err := client.Sys().Init(&api.InitRequest{})
	g.Expect(err).NotTo(gomega.HaveOccurred())
	client.SetToken(response.RootToken)
	poll.Until(t, "an active node", func() bool {
		health, err := client.Sys().Health()
		return err == nil && !health.Sealed && !health.Standby
	})
	for _, request := range drill.SetupRequests() {
		g.Expect(client.Logical().Write(request.Path, request.Data)).Error().NotTo(gomega.HaveOccurred())
	}
	return server, client
}

// backup is a snapshot of a stopped server. It contains an audit device, and an expired lease whose
// revocation sends a request to an external system.
type backup struct {
	archive                      []byte
	clusterID, canary, auditFile string
	externalRequests             atomic.Int32
}

func newBackup(t *testing.T) *backup {
	t.Helper()
	g, b := gomega.NewWithT(t), &backup{auditFile: filepath.Join(t.TempDir(), "audit.log")}
	rabbitMQ := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b.externalRequests.Add(1)
		if r.Method == http.MethodDelete { // Keep the lease in storage.
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	external := httptest.NewServer(rabbitMQ)
	t.Cleanup(external.Close)
	server, live := startLiveServer(t)
	write := func(path string, data map[string]any) {
		g.Expect(live.Logical().Write(path, data)).Error().NotTo(gomega.HaveOccurred())
	}
	write("sys/audit/file", map[string]any{"type": "file", "options": map[string]any{"file_path": b.auditFile}})
	write("sys/namespaces/tenant", nil)
	write("sys/mounts/transit", map[string]any{"type": "transit"})
	write("transit/keys/workload", nil)
	write("sys/mounts/queue", map[string]any{"type": "rabbitmq"})
	write("queue/config/connection",
		map[string]any{"connection_uri": external.URL, "username": "a", "password": "b", "verify_connection": false})
	write("queue/config/lease", map[string]any{"ttl": "1s"})
	write("queue/roles/app", map[string]any{"tags": "app"})
	g.Expect(live.Logical().Read("queue/creds/app")).NotTo(gomega.BeNil())
	poll.Until(t, "the first revocation attempt", func() bool { return strings.Contains(server.Logs(), "failed to revoke lease") })

	g.Expect(live.Logical().Write("auth/baokms-canary/login", map[string]any{"role_id": "baokms-canary"})).Error().
		To(gomega.MatchError(gomega.ContainSubstring("source address")))
	health, err := live.Sys().Health()
	g.Expect(err).NotTo(gomega.HaveOccurred())
	var archive bytes.Buffer
	g.Expect(live.Sys().RaftSnapshot(&archive)).To(gomega.Succeed())
	b.archive, b.clusterID = archive.Bytes(), health.ClusterID
	b.canary, err = drill.EncryptCanary(t.Context(), live, b.clusterID)
	g.Expect(err).NotTo(gomega.HaveOccurred())
	server.Kill()
	g.Expect(os.Remove(b.auditFile)).To(gomega.Succeed())
	return b
}

// prepare stores archive as the newest backup and returns the options of a drill for it.
func (b *backup) prepare(t *testing.T, archive []byte) (drill.Options, error) {
	t.Helper()
	store, err := snapshot.StoreOptions{Dir: t.TempDir()}.Open()
	if err != nil {
		t.Fatal(err)
	}
	for second, content := range [][]byte{b.archive, archive} {
		name := snapshot.Backup{ClusterID: b.clusterID, Time: time.Unix(int64(second), 0)}.Name()
		if err := store.Put(t.Context(), name, bytes.NewReader(content), int64(len(content))); err != nil {
			t.Fatal(err)
		}
	}
	o := drill.Options{
		Dir:            t.TempDir(),
		Binary:         testenv.Binaries(t).OpenBao,
		Address:        testenv.Address(t),
		ClusterAddress: testenv.Address(t),
		SealConfig:     staticSeal("ab"),
		Canary:         b.canary,
		StepTimeout:    2 * time.Minute,
		Log:            t.Output(),
	}
	_, err = drill.Prepare(t.Context(), store, b.clusterID, "production", o.Dir)
	return o, err
}

func TestDrillOutcomes(t *testing.T) {
	t.Parallel()
	b := newBackup(t)
	for name, test := range map[string]struct {
		archive      []byte
		seal, canary string
		want         error
	}{
		"valid backup":            {b.archive, "ab", b.canary, nil},
		"truncated newest backup": {b.archive[:len(b.archive)/2], "ab", b.canary, snapshot.ErrCorrupt},
		"different seal key":      {b.archive, "cd", b.canary, drill.ErrSealed},
		"different canary key":    {b.archive, "ab", "vault:v1:" + strings.Repeat("A", 88), drill.ErrCanary},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var result snapshot.Result
			o, err := b.prepare(t, test.archive)
			if err == nil {
				o.SealConfig, o.Canary = staticSeal(test.seal), test.canary
				result, err = drill.Run(t.Context(), o)
			}
			if !errors.Is(err, test.want) || err == nil && result.SealKeyID != "2026" {
				t.Errorf("the drill returned %+v, %v; want error %v", result, err, test.want)
			}
		})
	}
}

// A restored copy has the same cluster ID, so its backups could hide that the original's are unusable.
func TestDrillIgnoresBackupsOfRestoredCopy(t *testing.T) {
	t.Parallel()
	g, b := gomega.NewWithT(t), newBackup(t)
	store, err := snapshot.StoreOptions{Dir: t.TempDir()}.Open()
	g.Expect(err).NotTo(gomega.HaveOccurred())
	names := map[string]string{}
	for second, owner := range []string{"production", "production", "rehearsal"} {
		names[owner] = snapshot.Backup{ClusterID: b.clusterID, Time: time.Unix(int64(second), 0)}.Name()
		for suffix, content := range map[string][]byte{"": b.archive, ".json": fmt.Appendf(nil, `{"owner": %q}`, owner)} {
			g.Expect(store.Put(t.Context(), names[owner]+suffix, bytes.NewReader(content), int64(len(content)))).To(gomega.Succeed())
		}
	}
	g.Expect(drill.Prepare(t.Context(), store, b.clusterID, "production", t.TempDir())).To(gomega.HaveField("File", names["production"]))
	_, err = drill.Prepare(t.Context(), store, b.clusterID, "other", t.TempDir())
	g.Expect(err).To(gomega.MatchError(snapshot.ErrNotFound))
}

// Each safeguard must suffice without the other.
func TestDrillHasNoExternalEffects(t *testing.T) {
	t.Parallel()
	g, b := gomega.NewWithT(t), newBackup(t)
	run := func(sanitized, allowConnections bool) (database string) {
		o, err := b.prepare(t, b.archive)
		g.Expect(err).NotTo(gomega.HaveOccurred())
		if !sanitized {
			g.Expect(os.WriteFile(filepath.Join(o.Dir, "sanitized.snap"), b.archive, 0o600)).To(gomega.Succeed())
		}
		o.AllowConnections = allowConnections
		b.externalRequests.Store(0)
		g.Expect(drill.Run(t.Context(), o)).Error().NotTo(gomega.HaveOccurred())
		content, err := os.ReadFile(filepath.Join(o.Dir, "vault.db"))
		g.Expect(err).NotTo(gomega.HaveOccurred())
		return string(content)
	}

	g.Expect(strings.Contains(run(true, true), "policy/workload")).To(gomega.BeFalse(), "the server received a provider's key")
	g.Expect(b.externalRequests.Load()).To(gomega.BeZero())
	g.Expect(b.auditFile).NotTo(gomega.BeAnExistingFile())

	g.Expect(strings.Contains(run(false, false), "policy/workload")).To(gomega.BeTrue())
	g.Expect(b.externalRequests.Load()).To(gomega.BeZero())
	g.Expect(b.auditFile).To(gomega.BeAnExistingFile())

	// The control repeats, because a drill can end before the asynchronous revocation.
	poll.Until(t, "a revocation without safeguards", func() bool {
		run(false, true)
		return b.externalRequests.Load() > 0
	})
}
