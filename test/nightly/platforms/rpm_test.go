package platforms_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/baokms/baokms/test/framework/kmstest"
)

// The machine is not an RPM-based distribution, so this test does not cover SELinux or the file
// triggers of such a distribution's systemd package.
func TestRPMPackageLifecycleAsRoot(t *testing.T) {
	candidateDir, dnf := buildCandidate(t), findInstalled(t, "tools/platforms/dnf")
	m := bootMachine(t)
	run(t, exec.CommandContext(t.Context(), "sh", "-ec", `
		tar -cf "$2/install/dnf.tar" -C "$1" .
		mkdir "$2/install/candidate"
		cp "$0"/*.rpm "$2/install/candidate"`, candidateDir, dnf, m.Path("/")))
	m.runStep("Set up dnf", kmstest.ReadFile(t, "testdata/dnf.sh"))
	install, remove := m.readGuide("release.md", "install-rpm"), m.readGuide("release.md", "remove-rpm")
	runDNF := func(title, dir, command string) {
		t.Helper()
		out := m.runStep(title, "cd "+dir+"\n"+command)
		// dnf succeeds although a script fails after the files were changed.
		if strings.Contains(out, "scriptlet failed") || strings.Contains(out, "\nbao-kms-") {
			t.Errorf("a script of the packages failed or printed a warning")
		}
	}
	assertInstalled := func(version string) {
		t.Helper()
		out := m.Run(t, "rpm --verify bao-kms-{provider,manager}; rpm --query --queryformat '%{VERSION} ' bao-kms-{provider,manager}")
		if want := strings.Repeat(version+" ", 2); out != want {
			t.Errorf("the installed versions are %q, want %q", out, want)
		}
	}
	readPID := func() string {
		return strings.TrimSpace(m.Run(t, "systemctl show --property MainPID --value bao-kms-provider"))
	}

	runDNF("Install the release candidate", "candidate", install)
	assertInstalled("1.0.0~rc.1")
	if pid := readPID(); pid != "0" {
		t.Errorf("the installation started the provider as process %s", pid)
	}
	m.runStep("Start the package's service", m.readGuide("quick-start.md", "init")+`
		cd workload-a
		tar -xf cp-1.tar
		`+m.readGuide("install/manual.md", "install-files")+`
		systemctl enable --now bao-kms-provider`)
	m.waitForProvider()
	stored, firstPID := kmstest.EncryptSeed(t, m.provider()), readPID()

	runDNF("Upgrade to the release", "release", install)
	assertInstalled("1.0.0")
	m.waitForProvider()
	if readPID() == firstPID {
		t.Error("the upgrade did not restart the provider")
	}
	m.Run(t, "systemctl is-enabled bao-kms-provider")
	assertReadable(t, m.provider(), stored)

	const listData = "find /etc/openbao-kms /etc/kubernetes/openbao-kms /var/lib/openbao-kms -type f -exec sha256sum {} + | sort"
	data := m.Run(t, listData)
	runDNF("Remove the packages", ".", remove)
	m.Run(t, `
		if systemctl is-active bao-kms-provider; then exit 1; fi
		if find /usr /etc/systemd ! -type d '(' -name '*bao-kms*' -o -name kubectl-baokms ')' | grep .; then exit 1; fi`)
	if remaining := m.Run(t, listData); remaining != data {
		t.Errorf("the removal changed the configuration or the state; before:\n%s\nafter:\n%s", data, remaining)
	}

	runDNF("Install the packages again", "release", install)
	m.Run(t, "systemctl start bao-kms-provider")
	m.waitForProvider()
	assertReadable(t, m.provider(), stored)
}
