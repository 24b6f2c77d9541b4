#!/bin/bash
# Usage: debian.sh DIR TOOLS SERVERS NAME
#
# Boots a minimal Debian system with systemd as PID 1 in the cgroup NAME. The first boot copies the
# base packages from the host, which is not modified, to DIR/root. Later boots reuse that directory.
set -euo pipefail
dir=$1 tools=$2 servers=$3 name=$4
umask 022

create_root() {
	mkdir -p usr/{bin,sbin,lib,lib32,lib64,libx32}
	packages=$(dpkg-query -W -f '${Priority} ${Package}\n' | sed -n 's/^\(required\|important\) //p')
	# APT would spend seconds indexing the packages that are not installed.
	packages=$(apt-cache -oDir::Etc::Source{List,Parts}=/dev/null -oDir::Cache::{,src}pkgcache= \
		depends --recurse --installed --no-{recommends,suggests,conflicts,breaks,replaces,enhances} $packages curl openssl python3 |
		grep '^[a-z0-9]' | sort -u)
	packages=$(dpkg-query -W -f '${db:Status-Status} ${binary:Package}\n' $packages 2>/dev/null | sed -n 's/^\(installed\|triggers-[a-z]*\) //p' || true)
	dpkg-query -L $packages | grep -v '^/usr/share/\(doc\|info\|locale\|man\)/' | sort -u |
		{ tar -C / -c --no-recursion --ignore-failed-read -T - 2>/dev/null || true; } | tar -x
	# Create the files that package installation normally generates.
	dpkg-query -s $packages > var/lib/dpkg/status
	cp /var/lib/dpkg/info/format $(printf '/var/lib/dpkg/info/%s.list\n' $packages) var/lib/dpkg/info
	for f in passwd group; do cp usr/share/base-passwd/$f.master etc/$f; done
	echo '_apt:x:100:65534::/nonexistent:/usr/sbin/nologin' >> etc/passwd
	cp usr/share/libc-bin/nsswitch.conf etc
	cp /etc/pam.d/common-* etc/pam.d
	systemd-id128 new > etc/machine-id # prevents the first-boot prompts
	ln -sf /etc/ssl/openssl.cnf usr/lib/ssl # the host may have diverted this file
	ln -s mawk usr/bin/awk
	tar -C "$tools/../ssh" -c . | tar -x --keep-directory-symlink --no-same-owner
	chmod u+s usr/bin/sudo
	ldconfig -r .
	mkdir -p opt/{ansible,cgroup,conf,log,tools,servers} install mnt root tmp usr/local/bin var/log/pods
	chmod 1777 tmp
}

mount -n --make-rprivate /
mount -n --bind "$dir/root" "$dir/root"
mount -n -o remount,bind,suid,dev "$dir/root"
cd "$dir/root"
[ -d usr ] || create_root

mount -n --bind "$dir/conf" opt/conf
mount -n --bind "$dir/log" opt/log
mount -n --bind "$dir/log/pods" var/log/pods
mount -n --bind -o ro "$tools" opt/tools
mount -n --bind -o ro "$tools/../ansible" opt/ansible
mount -n --bind -o ro "$servers" opt/servers
mount -n -t proc proc proc
mount -n --bind -o ro proc/sys proc/sys # protects the host's sysctls
mount -n -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev
mkdir dev/pts
mount -n -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -n -t tmpfs -o mode=755 tmpfs run
mount -n -t sysfs -o ro sysfs sys

# systemd always uses cgroup v2. If the host's controllers are in v1 hierarchies, containerd.sh
# takes them from /opt/cgroup.
source "$dir/conf/kernel.sh"
create_cgroups "$name" 4
mount -n -t tmpfs tmpfs opt/cgroup
for h in "${hierarchies[@]}"; do
	echo 0 > "$h$name/cgroup.procs"
	[ ! -f "$h/tasks" ] || mount -n --mkdir --bind "$h$name" "opt/cgroup/$(basename "$h")"
done
pivot_root . mnt

ip link set lo up
exec env -i container=other PATH=/usr/sbin:/usr/bin unshare --cgroup sh -c '
	mount -n -t cgroup2 cgroup2 /sys/fs/cgroup
	umount -n -l /mnt
	exec /lib/systemd/systemd --show-status=no'
