package auth

import (
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
)

// fakeAppRoleServer accepts each secret ID a limited number of times.
type fakeAppRoleServer struct {
	t    *testing.T
	uses map[string]int
	sent int
}

func (s *fakeAppRoleServer) RoundTrip(r *http.Request) (*http.Response, error) {
	var received map[string]string
	if err := json.NewDecoder(r.Body).Decode(&received); err != nil {
		s.t.Error(err)
	}
	if len(received) != 2 || received["role_id"] != canaryRole || r.URL.Path != "/v1/"+canaryMount+"/login" {
		s.t.Errorf("unexpected login request %v to %s", received, r.URL.Path)
	}
	s.sent++
	status, body := 200, `{"auth":{"client_token":"`+canaryToken+`","lease_duration":3600,"renewable":true}}`
	if s.uses[received["secret_id"]]--; s.uses[received["secret_id"]] < 0 {
		status, body = 400, `{"errors":["invalid role or secret ID"]}`
	}
	if received["secret_id"] == "canary-proxy" {
		body = `<html>canary`
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body))}, nil
}

// The secret ID is read and sent for each login. The error states whether it worked before.
func TestAppRoleLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bao := &fakeAppRoleServer{t: t, uses: map[string]int{"canary-one": 2, "canary-two": 1}}
		conn, err := openbao.New(openbao.Options{Addresses: []string{"https://bao.test"}, Timeout: time.Second, RoundTripper: bao})
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "secret-id")
		login := New(conn, config.Auth{AppRole: &config.AppRoleAuth{MountPath: canaryMount, RoleID: canaryRole, SecretIDFile: file}}, nil)
		// Labels of the expected errors in the golden file.
		const exhausted, unknown, proxyError = "exhausted", "unknown", "proxy error"
		for i, step := range []struct {
			secretID string
			wantErr  string
		}{
			{"canary-zero", unknown},
			{"canary-zero", unknown},
			{"canary-one", ""},
			{"canary-one", ""},
			{"canary-one", exhausted},
			{"canary-one", exhausted},
			{"canary-two", ""},
			{"canary-two", exhausted},
			{"canary-proxy", proxyError},
			{"canary-proxy", proxyError},
		} {
			writeCredential(t, file, step.secretID+"\n", 0o600)
			grant, err := login.Login(t.Context())
			if step.wantErr != "" {
				assertMessage(t, step.wantErr, err)
				assertFault(t, err, fault.LoginRejected, "auth.approle.secretIdFile")
			} else if err != nil || grant.Token.Reveal() != canaryToken {
				t.Errorf("login %d: %v", i, err)
			}
			if bao.sent != i+1 {
				t.Errorf("after login %d: OpenBao received %d requests, want %d", i, bao.sent, i+1)
			}
		}
	})
}
