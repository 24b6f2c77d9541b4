package install

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

// startContainer starts a process that looks like an API server on port 1. Like a container, it sees dir only
// through a mount.
func startContainer(t *testing.T, dir string, unshareFlags ...string) (pid string) {
	t.Helper()
	const script = `mount --bind "$1" "$2"; mount -t tmpfs tmpfs "${1%/*}"; mkdir "$1"; mount --bind "$2" "$1"
		exec -a kube-apiserver bash -c 'echo; read' --secure-port=1`
	cmd := exec.CommandContext(t.Context(), "unshare", append(unshareFlags, "--mount", "bash", "-ec", script, "-", dir, t.TempDir())...)
	cmd.Stderr = t.Output()
	_, err := cmd.StdinPipe()
	must.Succeed(t, err)
	stdout, err := cmd.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	_, err = bufio.NewReader(stdout).ReadString('\n')
	must.Succeed(t, err)
	return strconv.Itoa(cmd.Process.Pid)
}

func TestFindStaleMountsAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "create mounts")
	const address = "127.0.0.1:1"
	for _, tt := range []struct {
		name, change, address string
		unshareFlags          []string
		isStale               bool
	}{
		{name: "changed content", change: "touch config/file", address: address},
		{name: "missing", change: "rmdir config", address: address},
		{name: "deleted and re-created", change: "rmdir config; mkdir config", address: address, isStale: true},
		{name: "moved and re-created", change: "mv config old; mkdir config", address: address, isStale: true},
		{name: "IPv6", change: "rmdir config; mkdir config", address: "[::1]:1", isStale: true},
		{name: "moved back", change: "mv config old; mv old config", address: address},
		{name: "another port", change: "rmdir config; mkdir config", address: "127.0.0.1:2"},
		{name: "another network", change: "rmdir config; mkdir config", address: address, unshareFlags: []string{"--net"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "config")
			must.Succeed(t, os.Mkdir(dir, 0o700))
			wantPID := startContainer(t, dir, tt.unshareFlags...)
			change := exec.CommandContext(t.Context(), "sh", "-ec", tt.change)
			change.Dir = filepath.Dir(dir)
			must.Succeed(t, change.Run())
			var want []string
			if tt.isStale {
				want = []string{dir}
			}
			if pid, got := findStaleMounts(tt.address, dir, os.TempDir()); !slices.Equal(got, want) || tt.isStale && pid != wantPID {
				t.Errorf("findStaleMounts() = %s, %q, want %s, %q", pid, got, wantPID, want)
			}
		})
	}
}
