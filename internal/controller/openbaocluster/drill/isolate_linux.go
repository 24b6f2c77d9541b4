package drill

import (
	"fmt"
	"os/exec"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// startWithoutConnections starts cmd with a seccomp filter that rejects connect(2). Unlike a network
// namespace, this needs no privileges, and unlike a NetworkPolicy, no support from the network plugin.
// It confines a well-behaved server and is not a sandbox for hostile code.
func startWithoutConnections(cmd *exec.Cmd) error {
	result := make(chan error)
	go func() {
		// The filter applies to this thread and its children. The thread stays locked, so the runtime
		// discards it when the goroutine returns.
		runtime.LockOSThread()
		if err := denyConnect(); err != nil {
			result <- fmt.Errorf("installing the seccomp filter: %w", err)
			return
		}
		result <- cmd.Start()
	}()
	return <-result
}

func denyConnect() error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // Offset 0 holds the system call number.
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_CONNECT, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENETUNREACH)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	//nolint:gosec // Package unix has no wrapper for seccomp(2).
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return errno
	}
	return nil
}
