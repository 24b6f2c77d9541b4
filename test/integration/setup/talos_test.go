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

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

func selectTalos(o *setup.Options) {
	o.For, o.Image = setup.Talos, "localhost/bao-kms-provider:test"
	o.MigrateFrom, o.TalosConfig = setuptest.InitTestdata+"migrate/talos.yaml", setuptest.InitTestdata+"talos-controlplane.yaml"
}

// TestTalosAsRoot runs the provider with the privileges of its Talos static pod: root without
// capabilities, with root-owned files. Only the Talos kube-apiserver user may connect to the
// socket, and kube-apiserver must accept the generated EncryptionConfiguration.
func TestTalosAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "run processes as other users")
	t.Parallel()
	n := setuptest.PrepareNode(t, testenv.OpenBao(t, emptyServer), config.MethodAppRole)
	selectTalos(&n.Options)
	n.RunInit(t, "talos")

	must.Succeed(t, os.Chmod(n.Root, 0o711))
	for _, dir := range []string{"/etc/openbao-kms", "/run/openbao-kms", "/run/openbao-kms-report"} {
		must.Succeed(t, os.Mkdir(n.RelocatePaths(dir), 0o755))
	}
	for _, name := range []string{"config.yaml", "ca.pem", "secret-id"} {
		raw, err := os.ReadFile(filepath.Join(n.Dir, name))
		must.Succeed(t, err)
		text := strings.Replace(n.RelocatePaths(string(raw)), "\nserver:\n",
			"\nserver:\n  socketPath: "+n.RelocatePaths("/run/openbao-kms/kms.sock")+"\n", 1)
		must.Succeed(t, os.WriteFile(n.RelocatePaths("/etc/openbao-kms/"+name), []byte(text), 0o640))
	}
	raw, err := os.ReadFile(n.Binary)
	must.Succeed(t, err)
	binary := filepath.Join(n.Root, "bao-kms-provider") // a path that other users can access
	must.Succeed(t, os.WriteFile(binary, raw, 0o755))

	s := generatePod(t, selectTalos).Spec.SecurityContext
	n.Binary = filepath.Join(n.Root, "pod")
	const script = `#!/bin/sh
exec setpriv --reuid %d --regid %d --groups %s --bounding-set=-all --inh-caps=-all --no-new-privs %s "$@"
`
	groups := strings.Trim(strings.ReplaceAll(fmt.Sprint(s.SupplementalGroups), " ", ","), "[]")
	must.Succeed(t, os.WriteFile(n.Binary, fmt.Appendf(nil, script, *s.RunAsUser, *s.RunAsGroup, groups, binary), 0o755))
	n.StartProvider(t)

	// Convert the last machine configuration patch to the file that Talos would write.
	raw, err = os.ReadFile(filepath.Join(n.Dir, "encryption-config.yaml"))
	must.Succeed(t, err)
	_, last, _ := strings.Cut(n.RelocatePaths(string(raw)), "\nconfig:\n")
	encryption := filepath.Join(n.Root, "encryptionconfig.yaml")
	must.Succeed(t, os.WriteFile(encryption, []byte("apiVersion: v1\nkind: EncryptionConfig\n"+strings.TrimPrefix(last, "  ")), 0o600))
	api := testenv.APIServer(t, framework.APIServerOptions{EncryptionConfig: encryption})
	poll.Eventually(t, func() (string, error) {
		_, ready, err := api.Check(t.Context(), "/readyz?verbose")
		return ready, err
	}).Should(gomega.ContainSubstring("[+]kms-provider"))

	probe := func(user uint32) error {
		cmd := exec.CommandContext(t.Context(), binary, "probe", "--socket", n.RelocatePaths("/run/openbao-kms/kms.sock"))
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
