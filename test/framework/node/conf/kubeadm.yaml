apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.88.0.1}
nodeRegistration:
  name: node
  criSocket: unix:///run/containerd/containerd.sock
  taints: []
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.37.2
imageRepository: localhost
networking: {podSubnet: 10.88.0.0/16, serviceSubnet: 10.96.0.0/16}
etcd:
  local:
    imageTag: v1.37.2
    # The data is discarded with the node, so fsync is unnecessary.
    extraArgs: [{name: unsafe-no-fsync, value: "true"}]
# The audit log lets a test count the OpenBaoCluster controller's requests. GOGC is raised to save
# CPU time, because several short-lived control planes run in parallel.
apiServer:
  extraEnvs: [{name: GOGC, value: "400"}]
  extraArgs: [{name: audit-policy-file, value: /opt/conf/audit.yaml}, {name: audit-log-path, value: /var/log/audit.log}]
  extraVolumes:
    - {name: conf, hostPath: /opt/conf, mountPath: /opt/conf, readOnly: true}
    - {name: log, hostPath: /var/log, mountPath: /var/log}
# These components have one replica. Without leader election, they neither wait for a Lease nor exit
# on losing it.
controllerManager: {extraArgs: [{name: leader-elect, value: "false"}], extraEnvs: [{name: GOGC, value: "400"}]}
scheduler: {extraArgs: [{name: leader-elect, value: "false"}], extraEnvs: [{name: GOGC, value: "400"}]}
