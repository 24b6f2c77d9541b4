package provider

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// appRoleFields returns the configuration fields that replace JWT authentication with AppRole.
func appRoleFields(secretIDFile string) map[string]any {
	return map[string]any{
		"auth.method": "approle", "auth.jwt.mountPath": nil, "auth.jwt.role": nil, "auth.jwt.jwtFile": nil,
		"auth.approle": map[string]any{"mountPath": framework.AppRoleMount, "roleId": framework.JWTRole, "secretIdFile": secretIDFile},
	}
}

// startWithSecretID starts an AppRole provider without waiting, and also returns its secret ID file.
func startWithSecretID(t *testing.T, bao *framework.OpenBao, secretID string) (*framework.Provider, string) {
	t.Helper()
	file := filepath.Join(testenv.Dir(t), "secret-id")
	must.Succeed(t, os.WriteFile(file, []byte(secretID), 0o600))
	fields := appRoleFields(file)
	fields["server.bindSocket"] = "atStart"
	files := testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: fields})
	return testenv.StartProvider(t, framework.ProviderOptions{Files: files, NoWait: true}), file
}

// Replicas without persistent state share one secret ID, and must be interchangeable.
func TestAppRoleReplicasInMemoryMode(t *testing.T) {
	t.Parallel()
	bao := kmstest.StartOpenBao(t)
	must.Succeed(t, bao.EnableAppRole(t.Context(), nil))
	file := filepath.Join(testenv.Dir(t), "secret-id")
	must.Succeed(t, bao.WriteSecretID(t.Context(), file, nil))
	fields := appRoleFields(file)
	fields["state.mode"], fields["state.path"], fields["auth.namespace"] = "memory", nil, "root"
	fields["rotation.activationDelay"] = nil // The tests' default is too short for memory mode.
	first := testenv.Provider(t, bao, framework.ProviderConfig{Fields: fields})
	second := testenv.Provider(t, bao, framework.ProviderConfig{Fields: fields})

	fromFirst, fromSecond := kmstest.EncryptSeed(t, first), kmstest.EncryptSeed(t, second)
	if fromFirst.KeyId != fromSecond.KeyId {
		t.Errorf("the replicas have the key IDs %s and %s, want equal IDs", fromFirst.KeyId, fromSecond.KeyId)
	}
	kmstest.AssertDecrypt(t, second, fromFirst, codes.OK)
	kmstest.AssertDecrypt(t, first, fromSecond, codes.OK)
}

// OpenBao first rejects a secret ID and later accepts it, as when an outdated snapshot is replaced
// with the correct one. The provider must recover without a restart or a new file.
func TestAppRoleRecoversFromRejection(t *testing.T) {
	t.Parallel()
	const secretID = "secret-id-from-a-later-snapshot"
	bao := kmstest.StartOpenBao(t)
	ciphertext := kmstest.EncryptSeed(t, testenv.Provider(t, bao, framework.ProviderConfig{}))
	must.Succeed(t, bao.EnableAppRole(t.Context(), nil))
	p, _ := startWithSecretID(t, bao, secretID)
	poll.Until(t, "the login to be rejected", func() bool { return strings.Contains(p.Logs(), "OpenBao rejected") })

	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, framework.AppRoleMount+"/role/"+framework.JWTRole+"/custom-secret-id",
		map[string]any{"secret_id": secretID}, nil))
	kmstest.WaitForReady(t, p)
	kmstest.AssertDecrypt(t, p, ciphertext, codes.OK)
}

// Unless the lockout is disabled, invalid secret IDs lock out the role ID.
func TestAppRoleLockoutIsExplained(t *testing.T) {
	t.Parallel()
	bao := kmstest.StartOpenBao(t)
	must.Succeed(t, bao.EnableAppRole(t.Context(), nil))
	setLockout := func(enabled bool) {
		must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, "sys/"+framework.AppRoleMount+"/tune",
			map[string]any{"user_lockout_config": map[string]any{"lockout_disable": !enabled, "lockout_threshold": "1"}}, nil))
	}
	setLockout(true)
	p, file := startWithSecretID(t, bao, "invalid")
	poll.Until(t, "the login to be rejected", func() bool { return strings.Contains(p.Logs(), "OpenBao rejected") })

	must.Succeed(t, bao.WriteSecretID(t.Context(), file, nil))
	result, err := kmstest.RunCommand(t.Context(), p, "doctor")
	must.Succeed(t, err)
	if check := result.Check("auth.login"); !strings.Contains(check.Message, "locked out") {
		t.Errorf("doctor reported %+v, want the lockout", check)
	}
	setLockout(false)
	kmstest.WaitForReady(t, p)
}
