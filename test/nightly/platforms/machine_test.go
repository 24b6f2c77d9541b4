package platforms_test

import (
	"testing"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// machine is a Debian system with systemd that runs OpenBao, and has a release in /install/release.
// It serves as both the workstation and the node.
type machine struct {
	*node.Node
	t *testing.T
}

func bootMachine(t *testing.T) machine {
	t.Helper()
	nodetest.RequireRoot(t)
	m := machine{Node: nodetest.BootDebian(t), t: t}
	nodetest.CopyInstallFiles(t, m.Node, t.TempDir())
	m.Run(t, "ip addr add "+node.Address+" dev lo; echo "+node.Address+" openbao.example.net > /etc/hosts")
	nodetest.RunTestdataScript(t, m.Node, "openbao")
	return m
}

// runStep runs a script in /install as an OpenBao administrator, and logs and returns its combined
// output.
func (m machine) runStep(title, script string) string {
	m.t.Helper()
	return nodetest.RunScript(m.t, m.Node, title, `
		export BAO_ADDR=https://openbao.example.net:8200 BAO_CACERT=/install/ca.pem BAO_TOKEN=$(< token)
		trap 'journalctl --unit bao-kms-provider --lines 20 --no-pager' ERR
		exec 2>&1
		`+script)
}

// readGuide returns the marked blocks of a page in docs/.
func (m machine) readGuide(page string, markers ...string) string {
	m.t.Helper()
	return doctest.Code(m.t, m.ReadDoc(m.t, page), markers...)
}

// provider returns a value with which kmstest can call the machine's provider.
func (m machine) provider() *framework.Provider {
	return &framework.Provider{Files: framework.ProviderFiles{Socket: m.Path("/run/openbao-kms/kms.sock")}}
}

// waitForProvider waits until the machine's provider is ready.
func (m machine) waitForProvider() {
	m.t.Helper()
	m.runStep("Wait for the provider", m.readGuide("install/manual.md", "verify-provider"))
}
