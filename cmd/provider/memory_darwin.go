package main

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// protectMemory disables core dumps. The macOS binary is intended for init, config and policy.
func protectMemory() error {
	if err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}); err != nil {
		return fmt.Errorf("cannot disable core dumps: %w", err)
	}
	return nil
}
