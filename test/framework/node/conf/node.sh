#!/bin/bash
# Usage: node.sh DIR TOOLS SERVERS NAME
#
# Runs as PID 1 of the node's namespaces. It exits when a component exits, which stops the node.
# NAME is the cgroup; an empty NAME starts a machine without Kubernetes or a network.
#
# The root file system is an overlay on the host's, so the node can use the host's binaries and
# write anywhere without modifying the host. DIR contains conf/ and log/; the logs outlive the node.
set -euo pipefail
dir=$1 tools=$2 servers=$3 name=$4

mount -n --make-rprivate /
mount -n -t tmpfs tmpfs "$dir/root"
mkdir "$dir"/root/{upper,work,merged}
mount -n -t overlay overlay -o "lowerdir=/,upperdir=$dir/root/upper,workdir=$dir/root/work" "$dir/root/merged"
cd "$dir/root/merged"
mkdir -p opt/{conf,tools,servers} var/log
mount -n --rbind /dev dev
mount -n --rbind /sys sys
mount -n -t proc proc proc
mount -n --bind "$dir/conf" opt/conf
mount -n --bind "$dir/log" var/log
mount -n --bind "$tools" opt/tools
mount -n --bind "$servers" opt/servers
for d in run tmp var/lib; do mount -n -t tmpfs tmpfs "$d"; done
chmod 1777 tmp
pivot_root . mnt
umount -n -l /mnt
ip link set lo up
[ -n "$name" ] || { sleep infinity & wait; exit; }

source /opt/conf/kernel.sh
mask_sysctls
# Pods get a higher CPU weight than other tests because a Raft leader steps down after 2.5 seconds
# without contact.
create_cgroups "$name" 8
# The bridge connects the pods and has the node's address. Service traffic is routed to it and
# forwarded by kube-proxy.
ip link add cni0 type bridge
ip addr add 10.88.0.1/16 dev cni0
ip link set cni0 up
ip route add 10.96.0.0/16 dev cni0
# This gateway does not exist. kubeadm needs a default route to detect the node's address.
ip route add default via 10.88.255.254 dev cni0

export GOGC=400 # as in kubeadm.yaml
unset TMPDIR # refers to a host directory
export PATH=/opt/servers:/opt/tools/usr/bin:/opt/tools/usr/sbin:$PATH
export LD_LIBRARY_PATH=/opt/tools/usr/lib/$(uname -m)-linux-gnu
start() { "$@" >> "/var/log/$1.log" 2>&1 & }
# Restarts a command like systemd would. The kubelet can exit if it starts while an image is being
# unpacked.
supervise() { while :; do "$@" || true; sleep 0.2; done >> "/var/log/$1.log" 2>&1 & }
boot() {
	systemd-tmpfiles --create /etc/tmpfiles.d/*.conf > /var/log/tmpfiles.log 2>&1 || true
	start containerd --config /opt/conf/containerd.toml
	[ -d /etc/kubernetes/pki ] || {
		kubeadm init phase certs all --config /opt/conf/kubeadm.yaml
		kubeadm init phase kubeconfig all --config /opt/conf/kubeadm.yaml
	} > /var/log/kubeadm.log 2>&1
	mkdir -p /etc/kubernetes/manifests # otherwise the kubelet only polls for it every 20 seconds
	supervise kubelet --config /opt/conf/kubelet.yaml --kubeconfig /etc/kubernetes/kubelet.conf \
		--hostname-override node --node-ip 10.88.0.1 --cgroup-root "/$name"
	start kube-proxy --proxy-mode nftables --kubeconfig /etc/kubernetes/super-admin.conf --hostname-override node \
		--cluster-cidr 10.88.0.0/16 --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0s \
		--conntrack-tcp-timeout-close-wait 0s
	start coredns -conf /opt/conf/Corefile
}
boot
wait -n || true
# Simulate a reboot after a power failure: discard /run and the pods' cgroups.
while [ -e /power-cut ]; do
	rm /power-cut
	wait || true # reap all old processes so that the next `wait -n` ignores them
	umount -n -R -l /run
	mount -n -t tmpfs tmpfs /run
	# A cgroup stays busy briefly after its processes exit.
	for h in "${hierarchies[@]}"; do
		until find "$h$name" -mindepth 1 -depth -type d -exec rmdir {} + 2>/dev/null; do sleep 0.1; done
	done
	boot
	wait -n || true
done
