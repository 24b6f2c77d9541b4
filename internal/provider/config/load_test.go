package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/files"
)

// writeConfig writes a temporary configuration file with the given mode and returns its path.
func writeConfig(t *testing.T, data []byte, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "config.yaml")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLoad(t *testing.T) {
	env := func(k string) string { return map[string]string{EnvLogLevel: "warn"}[k] }
	for _, mode := range []os.FileMode{0o600, 0o640, 0o400, 0o440} {
		c, err := Load(writeConfig(t, buildYAML(), mode), Getenv(env))
		if err != nil {
			t.Fatalf("mode %04o: %v", mode, err)
		}
		if c.Logging.Level != "warn" || c.Transit.KeyName != "kms-workload-a" {
			t.Errorf("mode %04o: got %+v", mode, c)
		}
	}
	if c, err := Load(writeConfig(t, buildYAML("openbao.address=http://127.0.0.1:1"), 0o600), AllowPlainHTTP); err != nil ||
		c.OpenBao.Address.String() != "http://127.0.0.1:1" {
		t.Errorf("with AllowPlainHTTP: %+v, %v", c, err)
	}
}

func TestLoadErrorIncludesPath(t *testing.T) {
	path := writeConfig(t, buildYAML("logging.level=loud", "state.path=x"), 0o600)
	_, err := Load(path)
	var e *Error
	if !errors.As(err, &e) || e.File != path || len(e.Problems) != 2 {
		t.Fatalf("error = %v, want an *Error with the path and 2 problems", err)
	}
	lines := e.Lines()
	if len(lines) != 3 || !strings.Contains(lines[0], path) || lines[1] != "  "+e.Problems[0].String() {
		t.Errorf("lines = %q, want a summary with the path and one line per problem", lines)
	}
}

// The file safety checks run before the content is parsed.
func TestLoadRejectsUnsafeFiles(t *testing.T) {
	for _, c := range []struct{ path, command string }{
		{writeConfig(t, buildYAML(), 0o660), "chmod 0640"},
		{writeConfig(t, buildYAML(), 0o604), "chmod 0600"},
		{writeConfig(t, buildYAML(), 0o600) + ".missing", "kubectl baokms init"},
		{writeConfig(t, []byte(strings.Repeat("#", MaxSize+1)), 0o600), ""},
	} {
		cfg, err := Load(c.path)
		var e *Error
		if cfg != nil || !errors.As(err, &e) || e.File != c.path {
			t.Fatalf("Load = %v, %v; want an *Error with the path", cfg, err)
		}
		_, readErr := files.Read(c.path, fileRule)
		if text := err.Error(); text != errText(readErr) || !strings.Contains(text, c.path) || !strings.Contains(text, c.command) {
			t.Errorf("error = %q, want the read error %v with the path and %q", text, readErr, c.command)
		}
	}
}

func TestLoadAcceptsMaxSize(t *testing.T) {
	doc := buildYAML()
	doc = append(doc, "#"+strings.Repeat("x", MaxSize-len(doc)-1)...)
	if _, err := Load(writeConfig(t, doc, 0o600)); err != nil {
		t.Errorf("Load rejected a file of %d bytes: %v", len(doc), err)
	}
}
