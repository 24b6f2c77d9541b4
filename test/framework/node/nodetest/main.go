// Package nodetest provides the fixtures of the suites that start real nodes: a release on a node,
// an OpenBaoCluster, and a kubeadm cluster of Debian machines. The scenarios that run on both one
// and three machines are also here, as functions whose names start with Run.
package nodetest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/testenv"
)

// defaultParallelism is the default for -parallel. It can exceed the CPU count because the tests
// mostly wait.
const defaultParallelism = 5

// StallTimeout distinguishes a stalled recovery from a slow machine. Recovery normally takes seconds.
const StallTimeout = time.Minute

// sharedDir is a temporary directory for files that the tests share.
var sharedDir string

// Main runs the tests of a package that starts nodes, and exits. It fails the run if the host's
// state differs after all nodes have stopped, so two such packages cannot run at the same time.
func Main(m *testing.M) {
	testenv.SetDefaultParallelism(defaultParallelism)
	if _, err := testenv.FindBinaries(); err != nil {
		prereq.ExitMissing(err) // Other packages may be running, and would change the host's state.
	}
	node.RemoveStaleCgroups()
	before := snapshotHost()
	var err error
	if sharedDir, err = os.MkdirTemp("", "baokms-node"); err != nil {
		panic(err)
	}
	code := m.Run()
	_ = os.RemoveAll(sharedDir)
	if changes := hostChanges(before); code == 0 && len(changes) > 0 {
		fmt.Printf("the tests modified the host:\n%s\n", strings.Join(changes, "\n"))
		code = 1
	}
	os.Exit(code)
}

// RequireRoot reports a missing prerequisite unless the test can start a node.
func RequireRoot(t *testing.T) {
	t.Helper()
	prereq.RequireRoot(t, "create mounts, namespaces and cgroups")
}

// hostChanges returns the differences from an earlier snapshot, after allowing time for cleanup.
func hostChanges(before map[string]bool) []string {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		node.RemoveStaleCgroups()
		after := snapshotHost()
		changes := append(setDifference("-", before, after), setDifference("+", after, before)...)
		if len(changes) == 0 || time.Now().After(deadline) {
			return changes
		}
	}
}

func setDifference(prefix string, a, b map[string]bool) (diff []string) {
	for entry := range a {
		if !b[entry] {
			diff = append(diff, prefix+" "+entry)
		}
	}
	return diff
}

// snapshotHost returns the host state that a node could modify, as a set of descriptions.
func snapshotHost() map[string]bool {
	state := map[string]bool{}
	for _, file := range []string{
		"/proc/self/mounts", "/proc/sys/vm/overcommit_memory", "/proc/sys/vm/panic_on_oom", "/proc/sys/kernel/panic",
		"/proc/sys/kernel/panic_on_oops", "/proc/sys/kernel/keys/root_maxkeys", "/proc/sys/kernel/keys/root_maxbytes",
	} {
		content, err := os.ReadFile(file)
		if err != nil {
			content = []byte(err.Error())
		}
		for line := range strings.Lines(string(content)) {
			if !strings.Contains(line, filepath.Join(os.TempDir(), "bk")) { // ignore other suites' mounts under testenv.Dir
				state[fmt.Sprintf("%s has %q", file, line)] = true
			}
		}
	}
	for _, pattern := range []string{
		"/*", "/etc/*", "/opt/*", "/run/*", "/usr/libexec/*", "/usr/local/bin/*", "/var/lib/*", "/var/log/*",
		"/sys/class/net/*", "/sys/fs/cgroup/*", "/sys/fs/cgroup/*/*",
	} {
		paths, _ := filepath.Glob(pattern)
		for _, path := range paths {
			state[path] = true
		}
	}
	// Leaked node processes show up as an additional PID namespace.
	links, _ := filepath.Glob("/proc/[0-9]*/ns/pid")
	for _, link := range links {
		if to, err := os.Readlink(link); err == nil {
			state["a process in "+to] = true
		}
	}
	return state
}
