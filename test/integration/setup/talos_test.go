package setup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/internal/provider/cli/setup"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

func selectTalos(o *setup.Options) {
	o.For, o.Image = setup.Talos, "localhost/bao-kms-provider:test"
	o.MigrateFrom, o.TalosConfig = initTestdata+"migrate/talos.yaml", initTestdata+"talos-controlplane.yaml"
}

// TestTalosAsRoot runs the provider with the privileges of its Talos static pod: root without
// capabilities, with root-owned files. Only the Talos kube-apiserver user may connect to the
// socket, and kube-apiserver must accept the generated EncryptionConfiguration.
func TestTalosAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "run processes as other users")
	t.Parallel()
	n := newNode(t, config.MethodAppRole)
	selectTalos(&n.options)
	n.runInit(t, "talos")
	n.runBaoScript(t, "sh openbao.sh")
	n.runInit(t, "talos") // adds the SecretID to the bundle

	must(t, os.Chmod(n.root, 0o711))
	for _, dir := range []string{"/etc/openbao-kms", "/run/openbao-kms", "/run/openbao-kms-report"} {
		must(t, os.Mkdir(n.relocatePaths(dir), 0o755))
	}
	for _, name := range []string{"config.yaml", "ca.pem", "secret-id"} {
		raw, err := os.ReadFile(filepath.Join(n.dir, name))
		must(t, err)
		text := strings.Replace(n.relocatePaths(string(raw)), "\nserver:\n",
			"\nserver:\n  socketPath: "+n.relocatePaths("/run/openbao-kms/kms.sock")+"\n", 1)
		must(t, os.WriteFile(n.relocatePaths("/etc/openbao-kms/"+name), []byte(text), 0o640))
	}
	raw, err := os.ReadFile(n.binary)
	must(t, err)
	binary := filepath.Join(n.root, "bao-kms-provider") // a path that other users can access
	must(t, os.WriteFile(binary, raw, 0o755))

	s := generatePod(t, selectTalos).Spec.SecurityContext
	n.binary = filepath.Join(n.root, "pod")
	const script = `#!/bin/sh
exec setpriv --reuid %d --regid %d --groups %s --bounding-set=-all --inh-caps=-all --no-new-privs %s "$@"
`
	groups := strings.Trim(strings.ReplaceAll(fmt.Sprint(s.SupplementalGroups), " ", ","), "[]")
	must(t, os.WriteFile(n.binary, fmt.Appendf(nil, script, *s.RunAsUser, *s.RunAsGroup, groups, binary), 0o755))
	n.startProvider(t)

	// Convert the last machine configuration patch to the file that Talos would write.
	raw, err = os.ReadFile(filepath.Join(n.dir, "encryption-config.yaml"))
	must(t, err)
	_, last, _ := strings.Cut(n.relocatePaths(string(raw)), "\nconfig:\n")
	encryption := filepath.Join(n.root, "encryptionconfig.yaml")
	must(t, os.WriteFile(encryption, []byte("apiVersion: v1\nkind: EncryptionConfig\n"+strings.TrimPrefix(last, "  ")), 0o600))
	api := testenv.APIServer(t, framework.APIServerOptions{EncryptionConfig: encryption})
	poll.Eventually(t, func() (string, error) {
		_, ready, err := api.Check(t.Context(), "/readyz?verbose")
		return ready, err
	}).Should(gomega.ContainSubstring("[+]kms-provider"))

	probe := func(user uint32) error {
		cmd := exec.CommandContext(t.Context(), binary, "probe", "--socket", n.relocatePaths("/run/openbao-kms/kms.sock"))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	poll.UntilSuccess(t, "the kube-apiserver user to connect", func() error { return probe(65534) })
	if err := probe(65533); err == nil || !strings.Contains(err.Error(), "socket_access_denied") {
		t.Errorf("probe as another user = %v, want socket_access_denied", err)
	}
}
