// Package ansible runs the commands of docs/install/ansible.md that need no node.
package ansible

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestVaultedBundlesNeverExposeKeysToGit(t *testing.T) {
	binaries := testenv.Binaries(t)
	ansible := filepath.Join(binaries.Root, "bin/tools/ansible")
	if _, err := os.Stat(ansible); err != nil {
		prereq.Missing(t, "Ansible was not found; run make tools")
	}
	guide, err := os.ReadFile("../../../docs/install/ansible.md")
	must.Succeed(t, err)
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{NoSetup: true})
	cmd := exec.CommandContext(t.Context(), "sh", "-exc", `
		init() { "$0" init workload-a "$@"; }
		echo password > "$ANSIBLE_VAULT_PASSWORD_FILE"
		git init
		init --nodes cp-1

		ansible-vault encrypt workload-a/cp-1.tar
		git add --force workload-a/cp-1.tar
		if init --nodes cp-2; then exit 1; fi
		git diff --exit-code

		mkdir workload-a-vault
		git mv workload-a/cp-1.tar workload-a-vault/
		init --nodes cp-2
		`+doctest.Code(t, string(guide), "encrypt-bundles")+`
		init --nodes cp-3
		git add --all
		if git grep --cached --text 'PRIVATE KEY'; then exit 1; fi

		ansible localhost -m copy -a "src=workload-a-vault/cp-2.tar dest=$HOME/copied.tar"
		cmp workload-a/cp-2.tar "$HOME/copied.tar"`, binaries.Manager)
	home := t.TempDir()
	cmd.Dir, cmd.Env = t.TempDir(), []string{
		"HOME=" + home, "LC_ALL=C.UTF-8", "PATH=" + ansible + "/bin:" + os.Getenv("PATH"), "PYTHONPATH=" + ansible,
		"ANSIBLE_VAULT_PASSWORD_FILE=" + filepath.Join(home, "password"),
		"BAO_ADDR=" + bao.Address(), "BAO_CACERT=" + bao.CAFile(), "BAO_TOKEN=" + bao.Root().Token(),
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
}
