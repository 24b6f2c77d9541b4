package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// cgroupPrefix is followed by the test's PID and a sequence number to form a node's cgroup name.
// Cgroups are the only resource that the kernel does not remove when the node's init process exits.
// Nodes cannot share a cgroup because a kubelet kills unknown pods in it.
const cgroupPrefix = "baokms-node-"

var nodeCount atomic.Int64

func newCgroupName() string {
	return fmt.Sprintf("%s%d-%d", cgroupPrefix, os.Getpid(), nodeCount.Add(1))
}

// RemoveStaleCgroups removes the cgroups left by killed tests.
func RemoveStaleCgroups() {
	for _, dir := range findCgroups(cgroupPrefix + "*") {
		name := filepath.Base(dir)
		id, _, _ := strings.Cut(strings.TrimPrefix(name, cgroupPrefix), "-")
		pid, err := strconv.Atoi(id)
		if err == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			_ = removeCgroups(name)
		}
	}
}

// removeCgroups removes a node's cgroups, deepest first. It retries because a cgroup stays busy
// briefly after its processes exit.
func removeCgroups(name string) error {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		var errs []error
		for _, root := range findCgroups(name) {
			var dirs []string
			_ = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
				if err == nil && entry.IsDir() {
					dirs = append(dirs, path)
				}
				return nil
			})
			for _, dir := range slices.Backward(dirs) {
				if err := syscall.Rmdir(dir); err != nil && !errors.Is(err, os.ErrNotExist) {
					errs = append(errs, &os.PathError{Op: "rmdir", Path: dir, Err: err})
				}
			}
		}
		if len(errs) == 0 || time.Now().After(deadline) {
			return errors.Join(errs...)
		}
	}
}

// findCgroups returns the matching cgroup directories: one with cgroup v2, or one per controller
// with v1.
func findCgroups(name string) []string {
	v2, _ := filepath.Glob("/sys/fs/cgroup/" + name)
	v1, _ := filepath.Glob("/sys/fs/cgroup/*/" + name)
	return append(v2, v1...)
}
