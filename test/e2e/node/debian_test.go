package node_test

import (
	"strings"
	"testing"

	"github.com/baokms/baokms/docs"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// TestDebianPackageAsRoot installs the provider package as a systemd service on a minimal Debian
// system by following docs/install/manual.md, upgrades it, and adds a second provider.
func TestDebianPackageAsRoot(t *testing.T) {
	nodetest.RequireRoot(t)
	t.Parallel()
	n := nodetest.BootDebian(t)
	nodetest.CopyInstallFiles(t, n, t.TempDir())
	n.Run(t, "ip addr add "+node.Address+" dev lo; echo "+node.Address+" openbao.example.net > /etc/hosts")
	nodetest.RunTestdataScript(t, n, "openbao")

	dir := node.InstallDir
	runStep := func(title, script string) {
		t.Helper()
		out := n.Run(t, "cd "+dir+`
			export BAO_CACERT=/install/ca.pem BAO_TOKEN=$(< /install/token)
			apt() { command apt "$@" |& tr -d '\r' | grep -v '^$\|^(Reading\|WARNING'; } # hide progress output
			trap 'journalctl --unit bao-kms-provider --lines 20 --no-pager' ERR
			exec 2>&1
			set -v
`+script)
		t.Logf("%s\n%s", title, out)
	}
	guide := func(markers ...string) string {
		t.Helper()
		return doctest.Code(t, docs.Install, markers...)
	}
	mustReplace := func(script, from, to string) string {
		t.Helper()
		if !strings.Contains(script, from) {
			t.Fatalf("docs/install/manual.md does not contain %q", from)
		}
		return strings.Replace(script, from, to, 1)
	}
	runStep("Install the package", "apt install ./release/bao-kms-provider_*.deb\n")
	runStep("Generate the configuration", nodetest.InstallPlugin+mustReplace(guide("init"),
		"--for static-pod --image registry.example.net/bao-kms-provider:v1.0.0", ""))
	dir += "/workload-a"
	runStep("Back up OpenBao", guide("snapshot"))
	runStep("Install the configuration", guide("extract-bundle", "install-files"))
	runStep("Start the service", guide("systemd-service"))
	runStep("Verify the provider", guide("verify-provider", "verify-key"))
	nodetest.RunTestdataScript(t, n, "package-upgrade")
	runStep("Verify the upgraded provider", guide("verify-provider"))

	runStep("Generate a second provider", "cp encryption-config-final.yaml current.yaml\n"+doctest.Code(t, docs.MigrateKey, "init"))
	dir += "/workload-a-key2"
	runStep("Create a second key with a version to retire", guide("extract-bundle")+`
export BAO_ADDR=https://openbao.example.net:8200
bao write -f transit-kms/keys/workload-a-key2/rotate
bao write transit-kms/keys/workload-a-key2/config min_encryption_version=2
`)
	runStep("Start the second provider", doctest.Code(t, docs.MigrateKey, "select", "install-files", "systemd-service"))
	nodetest.RunTestdataScript(t, n, "second-instance")
}

// TestPackagePreservesDirectoriesAsRoot installs the package on hosts whose directories have the
// owners and modes that openbao-kubernetes-kms uses.
func TestPackagePreservesDirectoriesAsRoot(t *testing.T) {
	nodetest.RequireRoot(t)
	t.Parallel()
	n := nodetest.BootDebian(t)
	nodetest.CopyInstallFiles(t, n, t.TempDir())
	nodetest.RunTestdataScript(t, n, "package-directories")
}
