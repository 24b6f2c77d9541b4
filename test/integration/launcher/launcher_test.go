// Package launcher tests the command of the OpenBao pods with the rendered configuration and real servers.
// No NetworkPolicy protects them.
package launcher

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 1) }

const rootToken = "test-token"

var cluster = &v1alpha1.OpenBaoCluster{
	ObjectMeta: metav1.ObjectMeta{Name: "bao", Namespace: "keys"},
	Spec: v1alpha1.OpenBaoClusterSpec{Version: "2.7.2", Metrics: true, Seal: v1alpha1.Seal{
		HCL: fmt.Sprintf("seal \"static\" {\n  current_key_id = \"1\"\n  current_key = %q\n}", strings.Repeat("ab", 32)),
	}},
}

// node has the files and addresses of one pod.
type node struct {
	t                          *testing.T
	dir, api, raft, metrics    string
	configFile, initConfigFile string
	client                     *http.Client
	process                    *framework.Process
}

// newNode returns a stopped node that joins through service, or through its own address if that is empty.
func newNode(t *testing.T, ca *framework.CA, service, initConfig string) *node {
	t.Helper()
	n := &node{t: t, dir: testenv.Dir(t), api: testenv.Address(t), raft: testenv.Address(t), metrics: testenv.Address(t)}
	n.configFile, n.initConfigFile = filepath.Join(n.dir, "config.hcl"), filepath.Join(n.dir, "initialize.hcl")
	n.client = &http.Client{Timeout: poll.Timeout, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: ca.Pool(), ServerName: render.ServerName(cluster)},
	}}
	if service == "" {
		service = n.api
	}
	certificate := must.Value(ca.Issue(filepath.Base(n.dir), framework.CertRequest{Hosts: []string{render.ServerName(cluster)}}))
	config := strings.NewReplacer(
		"https://"+render.ServerName(cluster)+":8200", "https://"+service,
		":8200", n.api, ":8201", n.raft, ":8202", n.metrics,
		"/openbao/tls/tls.crt", certificate.CertFile, "/openbao/tls/tls.key", certificate.KeyFile, "/openbao/tls/ca.crt", ca.CertFile(),
		`"/openbao/data"`, fmt.Sprintf("%q\n  performance_multiplier = 1", n.dataDir()),
		"/tmp/recovery.sock", filepath.Join(n.dir, "recovery.sock"),
	).Replace(render.NewRevision(cluster, render.DesiredState{}).Config)
	must.Succeed(t, os.WriteFile(n.configFile, []byte(config), 0o600))
	must.Succeed(t, os.WriteFile(n.initConfigFile, []byte(initConfig), 0o600))
	n.eraseVolume()
	return n
}

func (n *node) dataDir() string { return filepath.Join(n.dir, "data") }

func (n *node) eraseVolume() {
	must.Succeed(n.t, os.RemoveAll(n.dataDir()))
	must.Succeed(n.t, os.Mkdir(n.dataDir(), 0o700))
}

func (n *node) start() {
	n.t.Helper()
	binaries, bin := testenv.Binaries(n.t), n.t.TempDir()
	must.Succeed(n.t, os.Symlink(binaries.OpenBao, filepath.Join(bin, "bao")))
	env := []string{
		"PATH=" + bin, "BAO_RAFT_NODE_ID=" + filepath.Base(n.dir), "BAO_API_ADDR=https://" + n.api, "BAO_CLUSTER_ADDR=https://" + n.raft,
	}
	n.process = testenv.Run(n.t, env, binaries.Manager, "openbao", "server", "--server-config="+n.configFile, "--init-config="+n.initConfigFile)
}

func (n *node) stop() { must.Succeed(n.t, n.process.Stop()) }

// send returns the status and body of a response, or 0 and the error's text.
func (n *node) send(method, address, path, token, body string) (int, string) {
	request := must.Value(http.NewRequestWithContext(n.t.Context(), method, "https://"+address+path, strings.NewReader(body)))
	request.Header.Set("X-Vault-Token", token)
	response, err := n.client.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	content, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(content)
}

// waitFor repeats a request of the administrator until it has the wanted status, and returns the body.
func (n *node) waitFor(wantStatus int, method, path, body string) (response string) {
	n.t.Helper()
	poll.UntilSuccess(n.t, method+" "+path, func() error {
		var status int
		if status, response = n.send(method, n.api, path, rootToken, body); status != wantStatus {
			return fmt.Errorf("got %d %s, want %d", status, response, wantStatus)
		}
		return nil
	})
	return response
}

// waitUntilEmpty checks what the kubelet's probes and the controller see of a node that cannot join.
func (n *node) waitUntilEmpty() {
	n.t.Helper()
	n.waitFor(http.StatusNoContent, http.MethodGet, "/v1/sys/health?standbyok=true&uninitcode=204&sealedcode=204", "")
	if health := n.waitFor(http.StatusNotImplemented, http.MethodGet, "/v1/sys/health?standbyok=true", ""); !strings.Contains(
		health, `"initialized":false`) {
		n.t.Errorf("the health of an empty node is %s", health)
	}
}

// tryToInitialize sends an outsider's requests, and reports whether one of them returned a root token.
func (n *node) tryToInitialize() bool {
	for _, address := range []string{n.api, n.metrics} {
		for _, path := range []string{"/v1/sys/init", "/v1/sys/health/../init", "/v1/sys/metrics/../init"} {
			if _, response := n.send(http.MethodPut, address, path, "", "{}"); strings.Contains(response, "root_token") {
				return true
			}
		}
	}
	return false
}

// attack tries to initialize the node until the test ends.
func (n *node) attack() {
	var attacker sync.WaitGroup
	n.t.Cleanup(attacker.Wait)
	attacker.Go(func() {
		for ctx := n.t.Context(); ctx.Err() == nil; pause(ctx) {
			if n.tryToInitialize() {
				n.t.Error("an outsider obtained a root token")
			}
		}
	})
}

func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(25 * time.Millisecond):
	}
}

func TestOutsiderCannotInitializeNewNode(t *testing.T) {
	ca := testenv.CA(t)
	first := newNode(t, ca, "", must.Value(render.InitStanza([]render.Request{
		{Name: "mount", Path: "sys/mounts/transit", Data: map[string]any{"type": "transit"}},
		{Name: "key", Path: "transit/keys/test"},
		{Name: "token", Path: "auth/token/create-orphan", Data: map[string]any{"id": rootToken}},
	})))
	second := newNode(t, ca, first.api, render.EmptyInitConfig)
	first.attack()
	second.attack()
	expectRefusal := func(state string) {
		t.Helper()
		second.start()
		second.waitUntilEmpty()
		if second.tryToInitialize() {
			t.Fatalf("an outsider initialized a node %s", state)
		}
	}
	expectRefusal("that has no leader to join")
	second.stop()
	expectRefusal("that restarted before it joined")

	first.start()
	var encrypted struct{ Data json.RawMessage }
	must.Succeed(t, json.Unmarshal([]byte(first.waitFor(http.StatusOK, http.MethodPut, "/v1/transit/encrypt/test",
		`{"plaintext": "Y2FuYXJ5"}`)), &encrypted))
	if response := second.waitFor(http.StatusOK, http.MethodPut, "/v1/transit/decrypt/test", string(encrypted.Data)); !strings.Contains(
		response, "Y2FuYXJ5") {
		t.Errorf("the node that joined returned %s", response)
	}

	// A member needs no leader to start.
	second.stop()
	first.stop()
	second.start()
	second.waitFor(http.StatusOK, http.MethodGet, "/v1/sys/seal-status", "")

	second.stop()
	second.eraseVolume()
	expectRefusal("whose volume was erased")
}

// This also proves that the requests of the other test would initialize an unprotected node.
func TestFirstNodeInOperatorModeAcceptsInitialization(t *testing.T) {
	n := newNode(t, testenv.CA(t), "", render.OperatorInitConfig)
	n.start()
	n.waitUntilEmpty()
	if !n.tryToInitialize() {
		t.Error("the node did not return a root token")
	}
}

// The kubelet restarts the container and reports its last output.
func TestCommandFailsWithServer(t *testing.T) {
	n := newNode(t, testenv.CA(t), "", render.EmptyInitConfig)
	config := must.Value(os.ReadFile(n.configFile))
	must.Succeed(t, os.WriteFile(n.configFile, append(config, "log_level = \"misspelled\"\n"...), 0o600))
	n.start()
	if code := must.Value(n.process.Wait(t.Context())); code == 0 || !strings.Contains(n.process.Logs(), "misspelled") {
		t.Errorf("exit code %d, want a failure with OpenBao's error:\n%s", code, n.process.Logs())
	}
}
