package setup

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/setuptest"
)

// postFrom sends a request to OpenBao from the given source address, with the node's client
// certificate if it has one. It returns the status code and, after a login, the new token.
func postFrom(t *testing.T, n *setuptest.Node, source, path, token string, fields map[string]string) (int, string) {
	t.Helper()
	tlsConfig := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: n.OpenBao.ServerName()}
	tlsConfig.RootCAs.AppendCertsFromPEM([]byte(kmstest.ReadFile(t, n.OpenBao.CAFile())))
	if n.Options.AuthMethod == config.MethodCert {
		pair, err := tls.LoadX509KeyPair(filepath.Join(n.Dir, "client.pem"), filepath.Join(n.Dir, "client-key.pem"))
		must.Succeed(t, err)
		tlsConfig.Certificates = []tls.Certificate{pair}
	}
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
	transport := &http.Transport{TLSClientConfig: tlsConfig, DialContext: dialer.DialContext, DisableKeepAlives: true}
	body, err := json.Marshal(fields)
	must.Succeed(t, err)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.OpenBao.Address()+"/v1/"+path, bytes.NewReader(body))
	must.Succeed(t, err)
	request.Header.Set("X-Vault-Token", token)
	response, err := transport.RoundTrip(request)
	must.Succeed(t, err)
	defer response.Body.Close()
	var result struct {
		Errors []string
		Auth   struct {
			Token string `json:"client_token"`
		}
	}
	must.Succeed(t, json.NewDecoder(response.Body).Decode(&result))
	t.Logf("%s from %s: %d %q", path, source, response.StatusCode, result.Errors)
	return response.StatusCode, result.Auth.Token
}

// loginFrom logs in with the node's credential and returns the token, or "" if it is rejected.
func loginFrom(t *testing.T, n *setuptest.Node, source string) string {
	t.Helper()
	read := func(name string) string { return strings.TrimSpace(kmstest.ReadFile(t, filepath.Join(n.Dir, name))) }
	c, err := config.Parse([]byte(read("config.yaml")))
	must.Succeed(t, err)
	var mount string
	var fields map[string]string
	switch a := c.Auth; a.Method {
	case config.MethodCert:
		mount, fields = a.Cert.MountPath, map[string]string{"name": a.Cert.Name}
	case config.MethodJWT:
		mount, fields = a.JWT.MountPath, map[string]string{"role": a.JWT.Role, "jwt": read("jwt")}
	case config.MethodAppRole:
		mount, fields = a.AppRole.MountPath, map[string]string{"role_id": a.AppRole.RoleID, "secret_id": read("secret-id")}
	}
	_, token := postFrom(t, n, source, mount+"/login", "", fields)
	return token
}

// TestSecondProviderReplacesJWTIssuer migrates after the issuer's signing key was stolen.
func TestSecondProviderReplacesJWTIssuer(t *testing.T) {
	t.Parallel()
	old := setuptest.NewNode(t, config.MethodJWT)
	old.WriteCredentials(t)

	next := *old
	next.Options.TransitKey, next.Options.ProviderName = "new-key", "new-provider"
	next.Options.MigrateFrom = filepath.Join(old.Dir, "encryption-config-final.yaml")
	next.Options.Dir = filepath.Join(old.Root, "new-key")
	next.WriteTrust(t)
	unrelatedKey := kmstest.ReadFile(t, old.CA.CertFile())
	must.Succeed(t, os.WriteFile(filepath.Join(next.Options.Dir, "issuer.pem"), []byte(unrelatedKey), 0o600))
	next.RunInit(t, "new-key")

	stolen := map[string]string{"role": "new-provider", "jwt": strings.TrimSpace(kmstest.ReadFile(t, filepath.Join(old.Dir, "jwt")))}
	for _, mount := range []string{"auth/jwt-kms", "auth/jwt-kms-2"} {
		if code, _ := postFrom(t, &next, "127.0.0.1", mount+"/login", "", stolen); code != http.StatusBadRequest {
			t.Errorf("login to the new role at %s with the old issuer's JWT returned %d, want 400", mount, code)
		}
	}
	if loginFrom(t, old, "127.0.0.1") == "" {
		t.Error("the old provider can no longer log in")
	}
}

func TestKubeletCertificateName(t *testing.T) {
	t.Parallel()
	n := setuptest.NewNode(t, config.MethodCert)
	n.Options.CertCommonName, n.Options.Dir = "system:node:cp-1", filepath.Join(n.Root, "kubelet")
	if _, err := setup.Init(t.Context(), n.Options); err == nil || !strings.Contains(err.Error(), "bootstrap token") {
		t.Errorf("Init() = %v, want the kubelet's name to be rejected", err)
	}
	n.WriteCredentials(t)
	n.InstallFiles(t)
	out, _ := exec.CommandContext(t.Context(), n.Binary, "doctor", "--output=json",
		"--config", n.RelocatePaths("/etc/openbao-kms/config.yaml")).CombinedOutput()
	if !strings.Contains(string(out), "kubelet_certificate") {
		t.Errorf("doctor does not report kubelet_certificate:\n%s", out)
	}
}
