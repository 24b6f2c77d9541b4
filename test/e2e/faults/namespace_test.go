package faults

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/internal/testutil/must"
)

// namespaceEnv is set in the copy of the test process that runs in the new namespaces.
const namespaceEnv = "BAOKMS_TEST_IN_NAMESPACES"

func isInNamespaces() bool { return os.Getenv(namespaceEnv) != "" }

// rerunInNamespaces runs the test again in a process with private mount and network namespaces.
func rerunInNamespaces(t *testing.T) {
	// The kernel sends the parent-death signal when the creating thread exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", append(os.Args[1:], "-test.count=1", "-test.run=^"+t.Name()+"$")...)
	cmd.Env = append(os.Environ(), namespaceEnv+"=1", "NO_PROXY=*")
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	must.Succeed(t, cmd.Run())
}

// configureNamespaces enables the loopback interface and directs DNS queries to nameServerIP.
func configureNamespaces(t *testing.T) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	must.Succeed(t, err)
	defer unix.Close(socket)
	loopback, err := unix.NewIfreq("lo")
	must.Succeed(t, err)
	loopback.SetUint16(unix.IFF_UP)
	must.Succeed(t, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, loopback))

	file := filepath.Join(t.TempDir(), "resolv.conf")
	must.Succeed(t, os.WriteFile(file, []byte("nameserver "+nameServerIP+"\n"), 0o644))
	must.Succeed(t, unix.Mount(file, "/etc/resolv.conf", "", unix.MS_BIND, ""))
}
