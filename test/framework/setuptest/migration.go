package setuptest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/baokms/baokms/docs"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// Migration is a control plane with two API servers and one etcd that migrates to this provider by
// following docs/install/manual.md.
type Migration struct {
	*Node
	T       *testing.T
	Etcd    *framework.Etcd
	Servers []*APIServer
	Names   []string // names of the objects created so far
}

// APIServer is an API server with its own EncryptionConfiguration file.
type APIServer struct {
	*framework.APIServer
	EncryptionConfig, Kubeconfig string
}

// Markers of the code blocks in docs/install/manual.md that install each EncryptionConfiguration.
const (
	PrepareConfig  = "rollback-disable-encryption" // installs the same file as the installation step
	EncryptConfig  = "enable-encryption"
	RollbackConfig = "rollback-restore-providers" // installs the same file as EncryptConfig
	FinalConfig    = "remove-identity"
)

// RewriteAndAssertUnused rewrites all objects and verifies that no live object uses a provider that
// matches the regular expression.
func (m *Migration) RewriteAndAssertUnused(providers string) {
	m.T.Helper()
	evidence := m.RunDocumentedCommands(m.Servers[0], "rewrite-secrets")
	if !strings.Contains(evidence, " secrets ") || regexp.MustCompile(`(?m)^  `+providers+` .* [1-9]\d* +\d+$`).MatchString(evidence) {
		m.T.Errorf("want evidence that lists secrets and no live object for %s, got:\n%s", providers, evidence)
	}
}

// RunDocumentedCommands runs a code block from docs/install/manual.md against s and returns its output.
func (m *Migration) RunDocumentedCommands(s *APIServer, marker string) string {
	m.T.Helper()
	return m.RunScript(s, doctest.Code(m.T, docs.Install, marker))
}

// RunScript adapts commands for a kubeadm node to s, runs them and returns their output.
func (m *Migration) RunScript(s *APIServer, script string) string {
	m.T.Helper()
	script = strings.NewReplacer(
		"/etc/kubernetes/openbao-kms/encryption-config.yaml", s.EncryptionConfig, "/etc/kubernetes/admin.conf", s.Kubeconfig,
		"https://127.0.0.1:6443 --tls-server-name=kubernetes", s.URL(),
		" -g openbao-kms", "", "runuser -u openbao-kms -- ", "", "install -m 0755 bao-kms-manager /usr/bin\n", "",
		"rewrite secrets", "rewrite $(kubectl api-resources --verbs=list,patch -o name)",
	).Replace(script)
	script = regexp.MustCompile(`https://127.0.0.1:2379 [^|]*server\.key`).ReplaceAllString(script, m.Etcd.Endpoint())
	cmd := exec.CommandContext(m.T.Context(), "sh", "-e")
	cmd.Dir, cmd.Stdin = m.Dir, strings.NewReader(script)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(m.Binary)+":"+filepath.Dir(testenv.Binaries(m.T).Kubectl)+":"+os.Getenv("PATH"),
		"KUBECONFIG="+s.Kubeconfig, config.EnvConfig+"="+m.RelocatePaths(m.Instance.ConfigPath()))
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.T.Fatalf("%v:\n%s%s", err, script, out)
	}
	return string(out)
}
