// Package startup tests the provider binary against OpenBao when it starts without state, with an
// unhealthy key or under a rate limit quota.
package startup

import (
	"bytes"
	"crypto/tls"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 4) }

const plaintext = "a DEK seed"

// fields are configuration fields by dotted path.
type fields = map[string]any

// memoryMode needs a long delay, so a new version stays pending unless a test calls startClockProxy.
var memoryMode = fields{"state.mode": "memory", "state.path": nil, "rotation.activationDelay": "24h"}

// writeFiles configures a provider that binds its socket immediately.
func writeFiles(t *testing.T, bao *framework.OpenBao, overrides ...fields) framework.ProviderFiles {
	t.Helper()
	all := fields{"server.bindSocket": "atStart", "bootstrap.graceTimeout": "1ms", "openbao.timeout": "20s"}
	for _, o := range overrides {
		maps.Copy(all, o)
	}
	return testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: all})
}

// start runs a provider without waiting for it. --dev allows the address of startProxy.
func start(t *testing.T, files framework.ProviderFiles) *framework.Provider {
	t.Helper()
	return testenv.StartProvider(t, framework.ProviderOptions{Files: files, NoWait: true, Args: []string{"--dev"}})
}

// encrypt and decrypt connect for each call to avoid gRPC's reconnect backoff.
func encrypt(t *testing.T, p *framework.Provider) (*kmsapi.EncryptResponse, error) {
	t.Helper()
	client, err := kms.NewClient(p.Files.Socket)
	must.Succeed(t, err)
	defer client.Close()
	return client.Encrypt(t.Context(), "uid", []byte(plaintext))
}

func decrypt(t *testing.T, p *framework.Provider, encrypted *kmsapi.EncryptResponse) error {
	t.Helper()
	client, err := kms.NewClient(p.Files.Socket)
	must.Succeed(t, err)
	defer client.Close()
	response, err := client.Decrypt(t.Context(), "uid", encrypted)
	if err == nil && string(response.Plaintext) != plaintext {
		t.Fatalf("decrypted %q, want %q", response.Plaintext, plaintext)
	}
	return err
}

func waitForEncrypt(t *testing.T, p *framework.Provider) (response *kmsapi.EncryptResponse) {
	t.Helper()
	poll.UntilSuccess(t, "Encrypt succeeds", func() (err error) {
		response, err = encrypt(t, p)
		return err
	})
	return response
}

func waitForDecrypt(t *testing.T, p *framework.Provider, encrypted *kmsapi.EncryptResponse) {
	t.Helper()
	poll.UntilSuccess(t, "Decrypt succeeds", func() error { return decrypt(t, p, encrypted) })
}

// rotateAndEncrypt rotates the key and returns a peer's ciphertext for the new version.
func rotateAndEncrypt(t *testing.T, bao *framework.OpenBao) *kmsapi.EncryptResponse {
	t.Helper()
	_, err := bao.Rotate(t.Context(), bao.Key())
	must.Succeed(t, err)
	peer := start(t, writeFiles(t, bao)) // With a short delay, a new node activates the latest version.
	encrypted := waitForEncrypt(t, peer)
	must.Succeed(t, peer.Stop())
	return encrypted
}

func newTransport(bao *framework.OpenBao) *http.Transport {
	return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: bao.CA().Pool(), ServerName: bao.ServerName(), MinVersion: tls.VersionTLS12}}
}

// startProxy passes OpenBao's responses to intercept and returns the fields that select the proxy.
func startProxy(t *testing.T, bao *framework.OpenBao, intercept func(*http.Response)) fields {
	t.Helper()
	target, err := url.Parse(bao.Address())
	must.Succeed(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = newTransport(bao)
	proxy.ModifyResponse = func(r *http.Response) error {
		intercept(r)
		return nil
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return fields{"openbao.address": server.URL}
}

// startClockProxy returns the fields that select a proxy through which OpenBao's clock appears to be
// ahead by offset. Key versions then appear older.
func startClockProxy(t *testing.T, bao *framework.OpenBao, offset time.Duration) fields {
	t.Helper()
	return startProxy(t, bao, func(r *http.Response) {
		r.Header.Set("Date", time.Now().Add(offset).UTC().Format(http.TimeFormat))
	})
}

// requestSnapshot saves (GET) or restores (POST) a Raft snapshot.
func requestSnapshot(t *testing.T, bao *framework.OpenBao, method string, snapshot []byte) []byte {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, bao.Address()+"/v1/sys/storage/raft/snapshot", bytes.NewReader(snapshot))
	must.Succeed(t, err)
	request.Header.Set("X-Vault-Token", bao.Root().Token())
	response, err := newTransport(bao).RoundTrip(request)
	must.Succeed(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s snapshot: status %d, error %v", method, response.StatusCode, err)
	}
	return body
}
