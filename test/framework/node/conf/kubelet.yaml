apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
staticPodPath: /etc/kubernetes/manifests
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
failCgroupV1: false
authentication:
  x509: {clientCAFile: /etc/kubernetes/pki/ca.crt}
clusterDomain: cluster.local
clusterDNS: [10.88.0.1]
resolvConf: ""
makeIPTablesUtilChains: false
failSwapOn: false
# The disk is shared with the host, so disk pressure must not trigger image garbage collection or
# eviction.
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi, nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%}
