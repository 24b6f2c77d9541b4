package provider

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/observe/canarytest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/conformance/interpose"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// Canaries are unique values, so finding one in the provider's output proves a leak.
const (
	canaryMount     = "cnry-mount-4bd1f07a/inner"
	canaryKey       = "cnry-key-90c2e6d5"
	canaryPlaintext = "cnry-plaintext-6f0e2b9ad4"
	canaryUID       = "cnry-uid-1d8a44c07e2f"
	canaryKeyID     = "cnry-key-id-77a0b1c9e3"
	canaryValue     = "cnry-annotation-value-2e5d"
	canaryJWT       = "cnry-no-jwt-8c41d77b"
)

// TestNoSecretLeaks injects failures, including OpenBao responses that echo the request, and scans
// all provider output for sensitive values (docs/design/overview.md, invariant 10).
func TestNoSecretLeaks(t *testing.T) {
	t.Parallel()
	for _, method := range []string{config.MethodJWT, config.MethodAppRole} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			runLeakScenarios(t, newCanaryFixture(t, method))
		})
	}
}

func runLeakScenarios(t *testing.T, c *canaryFixture) {
	for _, failure := range []struct {
		name   string
		inject func()
	}{
		{"healthy", c.assertCorrelationEnabled},
		{"invalid requests", c.sendInvalidRequests},
		{"errors that echo the request", c.injectEchoingErrors},
		{"malformed responses", c.injectMalformedResponses},
		{"redirects", c.injectRedirects},
		{"broken connections", c.abortConnections},
		{"unsolicited responses", c.injectUnsolicitedResponses},
		{"revoked token", c.revokeToken},
		{"permission denied", c.denyAccess},
		{"key rotation", c.rotateKey},
		{"invalid credential", c.invalidateCredential},
		{"sealed OpenBao", c.sealOpenBao},
		{"corrupt state file", c.corruptStateFile},
	} {
		// The subtests share one provider and must run sequentially.
		t.Run(failure.name, func(t *testing.T) {
			c.t = t
			failure.inject()
			c.sendRequests()
			c.assertNoLeaks()
		})
	}
	c.t = t
	c.stopAndScanLog()
}

// canaryFixture runs a provider behind a proxy that records its tokens and credentials.
type canaryFixture struct {
	t        *testing.T
	openBao  *framework.OpenBao
	proxy    *interpose.Proxy
	provider *framework.Provider
	kms      kmsapi.KeyManagementServiceClient

	encrypted *kmsapi.EncryptResponse

	mu          sync.Mutex
	tokens      []string
	credentials []string
	// credentialFile is the provider's login credential. writeCredential stores a valid one in it.
	credentialFile  string
	writeCredential func() error
}

func newCanaryFixture(t *testing.T, method string) *canaryFixture {
	t.Helper()
	c := &canaryFixture{t: t}
	c.openBao = testenv.OpenBao(t, framework.OpenBaoOptions{
		Mount: canaryMount, Key: canaryKey,
	})
	c.proxy = interpose.New(t, c.openBao)
	c.proxy.Observe(c.recordSecrets)
	fields := map[string]any{
		"openbao.address":                        c.proxy.Address(),
		"openbao.timeout":                        "3s",
		"status.probeInterval":                   "200ms",
		"status.deepProbeInterval":               "400ms",
		"rotation.activationDelay":               "100ms",
		"rotation.requireStableObservationCount": 1,
		"logging.level":                          "debug",
		"logging.debugCorrelation.enabled":       true,
		"logging.debugCorrelation.incidentId":    "INC-7",
	}
	if method == config.MethodAppRole {
		c.credentialFile = filepath.Join(testenv.Dir(t), "secret-id")
		c.writeCredential = func() error { return c.openBao.WriteSecretID(c.t.Context(), c.credentialFile, nil) }
		must.Succeed(t, c.openBao.EnableAppRole(t.Context(), nil))
		must.Succeed(t, c.writeCredential())
		maps.Copy(fields, map[string]any{
			"auth.method": method, "auth.jwt.mountPath": nil, "auth.jwt.role": nil, "auth.jwt.jwtFile": nil,
			"auth.approle.mountPath": framework.AppRoleMount, "auth.approle.roleId": framework.JWTRole,
			"auth.approle.secretIdFile": c.credentialFile,
		})
	}
	c.provider = testenv.Provider(t, c.openBao, framework.ProviderConfig{Fields: fields})
	if method == config.MethodJWT {
		c.credentialFile = c.provider.Files.JWT
		c.writeCredential = func() error { return c.openBao.WriteJWT(c.credentialFile, nil) }
	}
	c.kms = kmstest.NewClient(t, c.provider)
	kmstest.WaitForReady(t, c.provider)
	var err error
	c.encrypted, err = c.kms.Encrypt(t.Context(), &kmsapi.EncryptRequest{Plaintext: []byte(canaryPlaintext), Uid: canaryUID})
	must.Succeed(t, err)
	return c
}

// recordSecrets records the token and the login credential of a request to OpenBao.
func (c *canaryFixture) recordSecrets(r *http.Request, body []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if token := r.Header.Get("X-Vault-Token"); token != "" && !slices.Contains(c.tokens, token) {
		c.tokens = append(c.tokens, token)
	}
	var login struct {
		JWT      string `json:"jwt"`
		SecretID string `json:"secret_id"`
	}
	if json.Unmarshal(body, &login) == nil && login.JWT+login.SecretID != "" && !slices.Contains(c.credentials, login.JWT+login.SecretID) {
		c.credentials = append(c.credentials, login.JWT+login.SecretID)
	}
}

// sendRequests calls every KMS method with valid and invalid requests and scans the errors for
// leaks. It returns the number of failed calls.
func (c *canaryFixture) sendRequests() (failed int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	scan := c.newScanner()
	check := func(description string, err error) {
		c.t.Helper()
		if err != nil {
			failed++
			scan.Error(c.t, description, err)
		}
	}
	_, err := c.kms.Status(ctx, &kmsapi.StatusRequest{})
	check("Status", err)
	_, err = c.kms.Encrypt(ctx, &kmsapi.EncryptRequest{Plaintext: []byte(canaryPlaintext), Uid: canaryUID})
	check("Encrypt", err)
	for name, change := range map[string]func(*kmsapi.DecryptRequest){
		"Decrypt":                           func(*kmsapi.DecryptRequest) {},
		"Decrypt of an altered ciphertext":  func(r *kmsapi.DecryptRequest) { r.Ciphertext[len(r.Ciphertext)-3] ^= 1 },
		"Decrypt of a malformed ciphertext": func(r *kmsapi.DecryptRequest) { r.Ciphertext = []byte(canaryPlaintext) },
		"Decrypt with a malformed key_id":   func(r *kmsapi.DecryptRequest) { r.KeyId = canaryKeyID },
		"Decrypt with an unknown key_id":    func(r *kmsapi.DecryptRequest) { r.KeyId = unknownKeyID(r.KeyId) },
		"Decrypt with altered annotations":  func(r *kmsapi.DecryptRequest) { setAnnotation(r, canaryValue) },
		"Decrypt without annotations":       func(r *kmsapi.DecryptRequest) { r.Annotations = nil },
		"Decrypt with an extra annotation":  func(r *kmsapi.DecryptRequest) { r.Annotations["x."+canaryValue+".io"] = []byte(canaryValue) },
	} {
		r := &kmsapi.DecryptRequest{Ciphertext: bytes.Clone(c.encrypted.Ciphertext), KeyId: c.encrypted.KeyId, Uid: canaryUID,
			Annotations: map[string][]byte{}}
		for k, v := range c.encrypted.Annotations {
			r.Annotations[k] = bytes.Clone(v)
		}
		change(r)
		_, err := c.kms.Decrypt(ctx, r)
		check(name, err)
	}
	return failed
}

// unknownKeyID changes the last character of id to produce a well-formed but unknown key ID.
func unknownKeyID(id string) string {
	last := byte('0')
	if id[len(id)-1] == last {
		last = '1'
	}
	return id[:len(id)-1] + string(last)
}

func setAnnotation(r *kmsapi.DecryptRequest, value string) {
	for k := range r.Annotations {
		r.Annotations[k] = []byte(value)
	}
}

// sensitiveValues returns the values that must not appear in any output, keyed by description.
func (c *canaryFixture) sensitiveValues() map[string]string {
	s := map[string]string{
		"mount": canaryMount, "mount prefix": strings.Split(canaryMount, "/")[0], "key name": canaryKey, "plaintext": canaryPlaintext,
		"uid": canaryUID, "annotation": canaryValue, "invalid credential": canaryJWT, "ciphertext": string(c.encrypted.Ciphertext),
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, token := range c.tokens {
		s[fmt.Sprintf("token %d", i)] = token
	}
	for i, credential := range c.credentials {
		s[fmt.Sprintf("credential %d", i)] = credential
		s[fmt.Sprintf("signature of JWT %d", i)] = credential[strings.LastIndex(credential, ".")+1:]
	}
	return s
}

func (c *canaryFixture) newScanner() *canarytest.Scanner {
	return canarytest.New(c.t, c.sensitiveValues())
}

// assertNoLeaks scans the log, the HTTP endpoints, the report socket and the state directory.
func (c *canaryFixture) assertNoLeaks() {
	c.t.Helper()
	stateScanner := c.newScanner()
	// Key IDs are not secret, but logs and endpoints expose only their hashes
	// (docs/design/observability.md).
	forbidden := c.sensitiveValues()
	forbidden["key_id"] = c.encrypted.KeyId
	forbidden["malformed key_id"] = canaryKeyID
	outputScanner := canarytest.New(c.t, forbidden)

	log, err := os.ReadFile(c.provider.Files.Log)
	if err != nil {
		c.t.Fatal(err)
	}
	if len(log) == 0 {
		c.t.Error("the log is empty")
	}
	outputScanner.Bytes(c.t, "the log", log)
	for _, path := range []string{"/metrics", "/ready", "/live"} {
		address := c.provider.Files.HealthAddress
		if path == "/metrics" {
			address = c.provider.Files.MetricsAddress
		}
		outputScanner.Bytes(c.t, path, c.get(http.DefaultClient, "http://"+address+path))
	}
	report := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", c.provider.Files.ReportSocket)
	}}}
	defer report.CloseIdleConnections()
	for _, path := range []string{"/v1/report", "/v1/retirement-plan?before-version=2", "/v1/retirement-plan?before-version=" + canaryValue} {
		outputScanner.Bytes(c.t, "the response to "+strings.Split(path, "?")[0], c.get(report, "http://node"+path))
	}
	stateScanner.Files(c.t, filepath.Dir(c.provider.Files.State))
}

func (c *canaryFixture) get(client *http.Client, url string) []byte {
	c.t.Helper()
	resp, err := client.Get(url)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || len(body) == 0 {
		c.t.Fatalf("read %d response bytes, error %v; want a body", len(body), err)
	}
	return body
}

// assertCorrelationEnabled verifies that the optional debug fields are logged, so that the scans
// cover them.
func (c *canaryFixture) assertCorrelationEnabled() {
	c.sendRequests()
	poll.UntilSuccess(c.t, "correlation fields in the log", func() error {
		log, err := os.ReadFile(c.provider.Files.Log)
		if err != nil {
			return err
		}
		for _, field := range []string{"request_uid_hash", "openbao_request_id", "incident_id"} {
			if !bytes.Contains(log, []byte(field)) {
				return fmt.Errorf("no %s in the log", field)
			}
		}
		return nil
	})
}

func (c *canaryFixture) sendInvalidRequests() {
	ctx := c.t.Context()
	scan := c.newScanner()
	for name, r := range map[string]*kmsapi.EncryptRequest{
		"Encrypt of an empty plaintext":     {Uid: canaryUID},
		"Encrypt above the plaintext limit": {Plaintext: bytes.Repeat([]byte(canaryPlaintext), 200), Uid: canaryUID},
		"Encrypt above the message limit":   {Plaintext: bytes.Repeat([]byte(canaryPlaintext), 5000), Uid: canaryUID},
		"Encrypt with a long uid":           {Plaintext: []byte(canaryPlaintext), Uid: strings.Repeat(canaryUID, 200)},
	} {
		if _, err := c.kms.Encrypt(ctx, r); err == nil {
			c.t.Errorf("%s succeeded", name)
		} else {
			scan.Error(c.t, name, err)
		}
	}
}

// failWith serves all OpenBao requests from handler, checks for leaks once the provider is unready,
// and waits for it to recover.
func (c *canaryFixture) failWith(handler http.HandlerFunc) {
	c.t.Helper()
	restore := c.proxy.Override("/v1/", handler)
	c.waitForUnready()
	if c.sendRequests() == 0 {
		c.t.Error("no call failed")
	}
	c.assertNoLeaks()
	restore()
	kmstest.WaitForReady(c.t, c.provider)
}

func (c *canaryFixture) waitForUnready() {
	c.t.Helper()
	poll.UntilSuccess(c.t, "the provider to become unready", func() error {
		r, err := c.provider.Readiness(c.t.Context())
		if err == nil && r.Status == "ready" {
			err = errors.New("the provider is still ready")
		}
		return err
	})
}

// dumpRequest returns the token, path and body of r for a response to echo.
func dumpRequest(r *http.Request) string {
	body, _ := io.ReadAll(r.Body)
	return r.Header.Get("X-Vault-Token") + " " + r.URL.Path + " " + string(body)
}

func (c *canaryFixture) injectEchoingErrors() {
	for _, code := range []int{400, 404, 405, 412, 429, 472, 500, 502, 503} {
		c.failWith(func(w http.ResponseWriter, r *http.Request) {
			text, _ := json.Marshal(map[string]any{"errors": []string{dumpRequest(r), "1 error occurred:\n\t* " + dumpRequest(r)},
				"request_id": dumpRequest(r)})
			w.Header().Set("Warning", dumpRequest(r))
			w.WriteHeader(code)
			_, _ = w.Write(text)
		})
	}
}

func (c *canaryFixture) injectMalformedResponses() {
	for _, format := range []string{
		"%s",
		`{"data":%q}`,
		`{"request_id":%q,"data":{"ciphertext":%[1]q,"plaintext":%[1]q,"keys":%[1]q,"type":%[1]q,"latest_version":%[1]q}}`,
		`{"auth":{"client_token":%q`,
	} {
		c.failWith(func(w http.ResponseWriter, r *http.Request) { _, _ = fmt.Fprintf(w, format, dumpRequest(r)) })
	}
}

func (c *canaryFixture) injectRedirects() {
	c.failWith(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "https://"+canaryValue+".test"+r.URL.Path)
		w.WriteHeader(http.StatusTemporaryRedirect)
	})
}

func (c *canaryFixture) abortConnections() {
	c.failWith(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
}

// injectUnsolicitedResponses sends extra bytes after a complete response. net/http logs such bytes
// when it finds them on an idle connection.
func (c *canaryFixture) injectUnsolicitedResponses() {
	restore := c.proxy.Override("/keys/", func(w http.ResponseWriter, r *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			c.t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\n{}")
		<-time.After(10 * time.Millisecond) // let the connection become idle
		_, _ = io.WriteString(conn, dumpRequest(r))
		<-time.After(50 * time.Millisecond)
	})
	kmstest.WaitForHealthz(c.t, c.provider, "metadata_read_failed")
	for range 3 {
		c.sendRequests()
	}
	c.assertNoLeaks()
	restore()
	kmstest.WaitForReady(c.t, c.provider)
}

func (c *canaryFixture) revokeToken() {
	if _, err := c.openBao.RevokeLogins(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	c.sendRequests()
	kmstest.WaitForReady(c.t, c.provider)
}

func (c *canaryFixture) denyAccess() {
	write := func(text string) {
		if err := c.openBao.WritePolicy(c.t.Context(), framework.PolicyName, text); err != nil {
			c.t.Fatal(err)
		}
	}
	write("path \"sys/capabilities-self\" {\n  capabilities = [\"update\"]\n}\n")
	c.waitForUnready()
	c.sendRequests()
	c.assertNoLeaks()
	write(policy.Render(canaryMount, canaryKey))
	kmstest.WaitForReady(c.t, c.provider)
}

func (c *canaryFixture) rotateKey() {
	latest, err := c.openBao.Rotate(c.t.Context(), canaryKey)
	if err != nil {
		c.t.Fatal(err)
	}
	c.sendRequests()
	c.assertNoLeaks()
	kmstest.WaitForActiveVersion(c.t, c.provider, latest)
}

// invalidateCredential forces a login with an invalid credential file, then repairs the file.
func (c *canaryFixture) invalidateCredential() {
	if err := os.WriteFile(c.credentialFile, []byte(canaryJWT), 0o600); err != nil {
		c.t.Fatal(err)
	}
	if _, err := c.openBao.RevokeLogins(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	kmstest.WaitForHealthz(c.t, c.provider, "auth_failed")
	c.sendRequests()
	c.assertNoLeaks()
	if err := c.writeCredential(); err != nil {
		c.t.Fatal(err)
	}
	kmstest.WaitForReady(c.t, c.provider)
}

func (c *canaryFixture) sealOpenBao() {
	if err := c.openBao.Seal(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	kmstest.WaitForHealthz(c.t, c.provider, "metadata_read_failed")
	c.sendRequests()
	c.assertNoLeaks()
	if err := c.openBao.Unseal(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	kmstest.WaitForReady(c.t, c.provider)
}

// corruptStateFile writes canaries into the state file. The resulting errors must not quote them.
func (c *canaryFixture) corruptStateFile() {
	state := c.provider.Files.State
	before, err := os.ReadFile(state)
	if err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(state, []byte(`{"schema":"`+canaryValue+`","`+canaryUID+`":1}`), 0o600); err != nil {
		c.t.Fatal(err)
	}
	kmstest.WaitForHealthz(c.t, c.provider, "state_conflict")
	c.sendRequests()
	log, err := os.ReadFile(c.provider.Files.Log)
	if err != nil {
		c.t.Fatal(err)
	}
	c.newScanner().Bytes(c.t, "the log", log)
	if err := os.WriteFile(state, before, 0o600); err != nil {
		c.t.Fatal(err)
	}
	kmstest.WaitForReady(c.t, c.provider)
}

func (c *canaryFixture) stopAndScanLog() {
	if err := c.provider.Signal(syscall.SIGTERM); err != nil {
		c.t.Fatal(err)
	}
	if code, err := c.provider.Wait(c.t.Context()); err != nil || code != 0 {
		c.t.Errorf("exit code %d, %v", code, err)
	}
	log, err := os.ReadFile(c.provider.Files.Log)
	if err != nil {
		c.t.Fatal(err)
	}
	c.newScanner().Bytes(c.t, "the final log", log)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.tokens) < 3 || len(c.credentials) < 2 {
		c.t.Errorf("recorded %d tokens and %d credentials, want at least 3 and 2", len(c.tokens), len(c.credentials))
	}
}
