package files

import (
	"os"

	"golang.org/x/sys/unix"
)

// isMountedSecret reports whether f is on a read-only tmpfs, which is how the kubelet mounts
// Secrets. World read access is then limited to the container, because only root can reach the
// volume on the host.
func isMountedSecret(f *os.File) bool {
	var st unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &st) == nil && int64(st.Type) == unix.TMPFS_MAGIC && int64(st.Flags)&unix.ST_RDONLY != 0
}
