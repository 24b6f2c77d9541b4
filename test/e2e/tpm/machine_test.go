package tpm

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// machine is a control-plane node without Kubernetes, in its own mount, PID and UTS namespaces. Its
// /etc and /var/lib are on its disk, and its /dev/tpmrm0 is the socket of an emulator.
type machine struct {
	init *framework.Process
}

// newDisk returns the disk of a new machine.
func newDisk(t *testing.T) string {
	t.Helper()
	prereq.RequireRoot(t, "create namespaces and users")
	for _, tool := range []string{"unshare", "nsenter", "runuser", "systemd-sysusers", "systemd-tmpfiles", "systemd-analyze"} {
		if _, err := exec.LookPath(tool); err != nil {
			prereq.Missing(t, "%v; install util-linux and systemd", err)
		}
	}
	disk := t.TempDir()
	must.Succeed(t, os.Mkdir(filepath.Join(disk, "lib"), 0o755))
	copyTree(t, "/etc", filepath.Join(disk, "etc"))
	return disk
}

func copyTree(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "cp", "-aT", from, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// boot starts a machine with the given host name. chip is nil for a machine without a TPM.
func boot(t *testing.T, name, disk string, chip *emulator) *machine {
	t.Helper()
	binaries, device := testenv.Binaries(t), ""
	if chip != nil {
		device = chip.socket
	}
	env := []string{"NAME=" + name, "DISK=" + disk, "TPM=" + device, "PROVIDER=" + binaries.Provider, "MANAGER=" + binaries.Manager}
	m := &machine{}
	m.init = testenv.Run(t, env, "unshare", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "sh", "testdata/boot.sh")
	t.Cleanup(m.init.Kill)
	poll.Until(t, "the machine to boot", func() bool {
		if _, exited := m.init.ExitCode(); exited {
			t.Fatalf("the machine did not boot: %s", m.init.Logs())
		}
		return strings.Contains(m.init.Logs(), "booted")
	})
	return m
}

// try runs a shell command as root and returns its standard output. The error includes all output.
func (m *machine) try(t *testing.T, input []byte, command string) (string, error) {
	namespaces := fmt.Sprintf("/proc/%d/ns/", m.init.Pid())
	cmd := exec.CommandContext(t.Context(), "nsenter", "--mount="+namespaces+"mnt", "--uts="+namespaces+"uts",
		"--pid="+namespaces+"pid_for_children", "sh", "-ec", command)
	var stderr bytes.Buffer
	cmd.Env, cmd.Stdin, cmd.Stderr = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}, bytes.NewReader(input), &stderr
	stdout, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", command, err, stdout, stderr.Bytes())
	}
	return string(stdout), err
}

func (m *machine) run(t *testing.T, input []byte, command string) string {
	t.Helper()
	stdout, err := m.try(t, input, command)
	must.Succeed(t, err)
	return stdout
}
