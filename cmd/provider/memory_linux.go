package main

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// protectMemory disables core dumps, and ptrace and /proc/PID/mem access by other processes of the
// same user.
func protectMemory() error {
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("cannot mark the process as non-dumpable: %w; check that the kernel and any sandbox allow prctl", err)
	}
	return nil
}
