# Starts kube-router's NetworkPolicy controller and waits for its first rules. /opt/iptables contains
# the extracted Debian packages of iptables and ipset.
for command in iptables{,-save,-restore}; do ln -s xtables-nft-multi /opt/iptables/usr/sbin/$command; done
export PATH=/opt/iptables/usr/sbin:$PATH
export LD_LIBRARY_PATH=/opt/iptables/usr/lib/$(uname -m)-linux-gnu
export XTABLES_LIBDIR=$LD_LIBRARY_PATH/xtables

# Traffic between pods is bridged. This setting belongs to the node's network namespace.
echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables
NODE_NAME=node kube-router --kubeconfig "$KUBECONFIG" --service-cluster-ip-range 10.96.0.0/16 \
	> /var/log/kube-router.log 2>&1 &
echo $! > /run/kube-router.pid
until iptables --list-rules KUBE-ROUTER-FORWARD 2> /dev/null | grep ACCEPT; do
	kill -0 $!
	sleep 0.2
done
