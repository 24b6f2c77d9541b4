package main

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

// shell runs scripts in a private home directory, with the registry tools and publish.sh in PATH.
type shell struct {
	home string
	env  []string
	// prelude runs before every script.
	prelude string
}

func newShell(t *testing.T) *shell {
	t.Helper()
	root, err := filepath.Abs(repoRoot)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"bin/servers/cosign", "bin/servers/helm", "bin/tools/registry"} {
		if _, err := os.Stat(filepath.Join(root, name)); err != nil {
			prereq.Missing(t, "%s is not installed; run `make servers tools`", name)
		}
	}
	libraries, err := filepath.Glob(root + "/bin/tools/registry/usr/lib/*-linux-gnu")
	if err != nil {
		t.Fatal(err)
	}
	baseLibraries, err := filepath.Glob(root + "/bin/tools/registry/lib/*-linux-gnu")
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	return &shell{home: home, env: []string{
		"HOME=" + home,
		"XDG_RUNTIME_DIR=" + home,
		// Requests to Sigstore fail immediately. Loopback addresses bypass the proxy.
		"HTTPS_PROXY=http://127.0.0.1:1",
		"LD_LIBRARY_PATH=" + strings.Join(append(libraries, baseLibraries...), ":"),
		fmt.Sprintf("PATH=%[1]s/hack/release:%[1]s/bin/servers:%[1]s/bin/tools/registry/usr/bin:%s", root, os.Getenv("PATH")),
	}}
}

func (s *shell) newCommand(t *testing.T, script string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", s.prelude+script)
	cmd.Dir, cmd.Env = s.home, s.env
	return cmd
}

// run returns the standard output of a script that must succeed.
func (s *shell) run(t *testing.T, script string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := s.newCommand(t, script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s\nfailed: %v\n%s%s", script, err, out, &stderr)
	}
	return string(out)
}

func (s *shell) assertFails(t *testing.T, script, wantOutput string) {
	t.Helper()
	out, err := s.newCommand(t, script).CombinedOutput()
	if err == nil || !strings.Contains(string(out), wantOutput) {
		t.Errorf("%s\nreturned %v, want a failure with %q:\n%s", script, err, wantOutput, out)
	}
}

func (s *shell) writeFile(t *testing.T, name, content string) {
	t.Helper()
	if err := writeFile(filepath.Join(s.home, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

const registryConfig = `
version: 0.1
storage:
  filesystem: {rootdirectory: storage}
http:
  addr: 127.0.0.1:0
  tls: {certificate: tls.crt, key: tls.key}
auth:
  htpasswd: {realm: test, path: htpasswd}
`

// startRegistry starts a registry that requires TLS and a password, configures the shell's clients
// for it, and returns its HOST:PORT.
func startRegistry(t *testing.T, sh *shell) string {
	t.Helper()
	sh.writeFile(t, "registry.yaml", registryConfig)
	// The password is "password".
	sh.writeFile(t, "htpasswd", "publisher:$2b$04$ellDco2TxmgyWpQDJncE2eHPRPyGOKQnoQ6mlDeqYm6LhyjdR4o8.\n")
	sh.run(t, `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=registry \
		-addext subjectAltName=IP:127.0.0.1 -keyout tls.key -out tls.crt`)
	server := sh.newCommand(t, "exec docker-registry serve registry.yaml &> registry.log")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Wait() })

	var host string
	poll.UntilSuccess(t, "the registry to listen", func() error {
		log, _ := os.ReadFile(filepath.Join(sh.home, "registry.log"))
		match := regexp.MustCompile(`listening on (\S+), tls`).FindSubmatch(log)
		if match == nil {
			return fmt.Errorf("the log contains no address:\n%s", log)
		}
		host = string(match[1])
		return nil
	})
	credential := base64.StdEncoding.EncodeToString([]byte("publisher:password"))
	sh.writeFile(t, ".docker/config.json", fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, host, credential))
	sh.writeFile(t, ".config/containers/policy.json", `{"default": [{"type": "insecureAcceptAnything"}]}`)
	sh.env = append(sh.env, "SSL_CERT_FILE="+filepath.Join(sh.home, "tls.crt"))
	return host
}
