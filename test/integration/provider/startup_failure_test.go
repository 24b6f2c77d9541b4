package provider

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	providerstatus "github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestStartupFailures makes each startup step fail. The provider must exit with the expected code,
// print one error with the cause and the remedy, and leave its files unchanged. Unit tests cover
// the individual messages, and test/integration/doctor covers OpenBao's error responses.
func TestStartupFailures(t *testing.T) {
	t.Parallel()
	bao := testenv.SharedOpenBao(t, framework.OpenBaoOptions{})
	for _, c := range []struct {
		name string
		// fields and claims override a valid configuration and a valid JWT.
		fields, claims map[string]any
		// corrupt modifies the provider's files before startup.
		corrupt     func(t *testing.T, f framework.ProviderFiles)
		wantInError []string
	}{
		{
			name: "configuration", fields: map[string]any{"openbao.timeout": 2, "transit.keyName": nil, "server.extra": 1,
				"logging.format": "xml"},
			wantInError: []string{"config.yaml", "openbao.timeout", "transit.keyName", "server.extra", "logging.format"},
		},
		{name: "lock", corrupt: lockState, wantInError: []string{"key-registry.json.lock", fmt.Sprint(os.Getpid())}},
		{
			name: "state", fields: map[string]any{"bootstrap.requireState": true},
			wantInError: []string{"state_unavailable", "bootstrap.requireState", providerstatus.StateRequired().NextStep},
		},
		{name: "CA file", fields: map[string]any{"openbao.caCertFile": "/etc/passwd"}, wantInError: []string{"openbao.caCertFile", "PEM"}},
		{
			name: "JWT", corrupt: func(t *testing.T, f framework.ProviderFiles) { must.Succeed(t, os.Chmod(f.JWT, 0o644)) },
			wantInError: []string{"auth.jwt.jwtFile", "JWT", "chmod"},
		},
		{
			name: "OpenBao", fields: map[string]any{"openbao.address": "https://127.0.0.1:1"},
			wantInError: []string{"metadata_read_failed", "connection refused", "bootstrap.graceTimeout", "openbao.address"},
		},
		{
			name: "login", claims: map[string]any{"aud": "wrong-audience"},
			wantInError: []string{"auth_failed", "bootstrap.graceTimeout", "JWT", "auth.jwt.role"},
		},
		{
			name: "key", fields: map[string]any{"transit.keyName": "another"},
			wantInError: []string{"startup: ", "bootstrap.graceTimeout", "policy"},
		},
		{
			name: "socket", corrupt: func(t *testing.T, f framework.ProviderFiles) {
				must.Succeed(t, os.WriteFile(f.Socket, []byte("existing data"), 0o600))
			},
			wantInError: []string{"kms.sock", "not a socket"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			// Transient failures are retried until graceTimeout, which must allow one complete
			// attempt.
			fields := map[string]any{"bootstrap.graceTimeout": "5s", "bootstrap.retryInterval": "500ms"}
			maps.Copy(fields, c.fields)
			f := testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: fields, Claims: c.claims})
			if c.corrupt != nil {
				c.corrupt(t, f)
			}
			before := snapshotDir(t, f.Dir)
			ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
			defer cancel()
			cmd := exec.CommandContext(ctx, testenv.Binaries(t).Provider, "serve", "--config", f.Config)
			var stdout, stderr bytes.Buffer
			cmd.Stdout, cmd.Stderr = &stdout, &stderr
			_ = cmd.Run() // the exit code is checked below
			if after := snapshotDir(t, f.Dir); !maps.Equal(before, after) {
				t.Errorf("startup changed the files from\n%q to\n%q", before, after)
			}

			code, lines := 5, 1
			if c.name == "configuration" {
				code, lines = 3, 5
			}
			message := ""
			for line := range strings.Lines(stderr.String()) {
				if !strings.HasPrefix(line, "{") { // skip JSON log records
					message += line
				}
			}
			if cmd.ProcessState.ExitCode() != code || stdout.Len() > 0 || strings.Count(message, "\n") != lines ||
				!strings.HasPrefix(message, "bao-kms-provider: ") {
				t.Errorf("exit code = %d, want %d and a %d-line error:\n%s%s", cmd.ProcessState.ExitCode(), code, lines, &stdout, message)
			}
			for _, word := range c.wantInError {
				if !strings.Contains(message, word) {
					t.Errorf("error does not contain %q:\n%s", word, message)
				}
			}
			for _, secret := range []string{framework.DefaultKey, framework.DefaultMount + "/", framework.JWTMount + "/",
				strings.TrimSpace(kmstest.ReadFile(t, f.JWT))} {
				if strings.Contains(stderr.String(), secret) {
					t.Errorf("stderr leaks %q", secret)
				}
			}
		})
	}
}

// lockState acquires the state lock like a running provider.
func lockState(t *testing.T, f framework.ProviderFiles) {
	t.Helper()
	file, err := os.OpenFile(f.State+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	must.Succeed(t, err)
	t.Cleanup(func() { _ = file.Close() })
	_, err = fmt.Fprintln(file, os.Getpid())
	must.Succeed(t, err)
	must.Succeed(t, syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))
}

// snapshotDir returns the mode, inode and content of every file under dir. It omits the lock file,
// which a failed startup leaves behind (docs/design/kms-service.md).
func snapshotDir(t *testing.T, dir string) map[string]string {
	t.Helper()
	tree := map[string]string{}
	must.Succeed(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || strings.HasSuffix(path, ".lock") {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		tree[path] = fmt.Sprint(info.Mode(), info.Sys().(*syscall.Stat_t).Ino)
		if info.Mode().IsRegular() {
			tree[path] += kmstest.ReadFile(t, path)
		}
		return nil
	}))
	return tree
}
