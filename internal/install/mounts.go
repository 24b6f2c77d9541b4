package install

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// checkMounts refuses an API server that still mounts a directory which was deleted or moved, and then
// created again. It can never see a new EncryptionConfiguration or socket there. The planner must have found
// nothing to repair in the API server's file.
func (i *installer) checkMounts(ctx context.Context, o observation) error {
	if o.local.err != nil || !i.apiServer.hasSettings || i.isRunningWithoutSettings(o.local) {
		return nil
	}
	pid, stale := findStaleMounts(i.apiServer.localAddress, filepath.Dir(i.spec.configPath), filepath.Dir(i.spec.socketPath))
	if len(stale) == 0 {
		return nil
	}
	if err := i.prepareRestart(ctx, o); err != nil || i.isPredicting() {
		return err
	}
	return refuse("the API server still mounts an earlier directory as %s, so it cannot see the current files; restart its "+
		"container with 'kill %s', on one node at a time, and run the command again", strings.Join(stale, " and "), pid)
}

// prepareRestart returns an error unless a new API server process would work. The running one may have
// the only copy of a key in its cache.
func (i *installer) prepareRestart(ctx context.Context, o observation) error {
	if err := i.checkEarlierProviders(ctx, o, o.Current); err != nil {
		return err
	}
	if o.Current.Uses(i.spec.socketPath) {
		if err := i.checkProvider(ctx, i.spec.socketPath, i.runDoctor); err != nil {
			return err
		}
	}
	if err := i.checkStoredVersions(ctx, o.data); err != nil {
		return err
	}
	return i.restoreEarlierMarker()
}

// findStaleMounts returns those of dirs that are another directory for the API server at localAddress than
// for this process. It omits what it cannot inspect. On k3s, the API server has no process or mounts of its own.
func findStaleMounts(localAddress string, dirs ...string) (pid string, stale []string) {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	n := slices.IndexFunc(processes, func(process string) bool { return isAPIServerAt(process, localAddress) })
	if n < 0 {
		return "", nil
	}
	for _, dir := range dirs {
		if areDifferentFiles(dir, filepath.Join(processes[n], "root", dir)) {
			stale = append(stale, dir)
		}
	}
	return filepath.Base(processes[n]), stale
}

// isAPIServerAt takes a directory in /proc. A node can also run the API servers of other clusters.
func isAPIServerAt(process, localAddress string) bool {
	content, _ := os.ReadFile(filepath.Join(process, "cmdline"))
	command := strings.Split(string(content), "\x00")
	if filepath.Base(command[0]) != apiServerName || areDifferentFiles(filepath.Join(process, "ns/net"), "/proc/self/ns/net") {
		return false
	}
	m := &manifest{container: corev1.Container{Command: command}}
	return localAddress == m.localAddress() || localAddress == net.JoinHostPort("::1", m.port())
}

// areDifferentFiles returns false if either path cannot be inspected.
func areDifferentFiles(path, otherPath string) bool {
	info, err := os.Stat(path)
	other, otherErr := os.Stat(otherPath)
	return err == nil && otherErr == nil && !os.SameFile(info, other)
}
