# Prepares the mount namespace that containerd and the kubelet share, and starts containerd.
set -euo pipefail
source /opt/conf/kernel.sh

umount -n /proc/sys
mask_sysctls
ln -sf null /dev/kmsg
if [ -d /opt/cgroup/memory ]; then
	umount -n /sys/fs/cgroup
	mount -n --move /opt/cgroup /sys/fs/cgroup
fi
exec containerd
