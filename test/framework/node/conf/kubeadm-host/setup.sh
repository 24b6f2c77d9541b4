# Turns a Debian machine into a host that is ready for kubeadm, with an administrator account.
cd /opt/conf/kubeadm-host
ln -s /opt/servers/{kubeadm,kubectl,kubelet} /usr/bin
install -m 0644 containerd.service kubelet.service /etc/systemd/system
mkdir -p /etc/containerd /etc/cni/net.d /etc/kubernetes/manifests
sed '/conf_dir/d' ../containerd.toml > /etc/containerd/config.toml
sed 's/10\.88\./10.244./' ../cni/pods.conflist > /etc/cni/net.d/pods.conflist

useradd --system sshd
useradd --create-home --shell /bin/bash --password '*' admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/admin
echo 'Defaults secure_path = /sbin:/bin:/usr/sbin:/usr/bin' > /etc/sudoers.d/path # as on RHEL
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
printf '%s\n' 'AuthorizedKeysFile /etc/ssh/authorized_keys' 'Subsystem sftp internal-sftp' > /etc/ssh/sshd_config

rm /etc/init.d/ssh # systemctl would need Perl's modules to enable it
systemctl enable ssh kubelet
systemctl start ssh containerd
