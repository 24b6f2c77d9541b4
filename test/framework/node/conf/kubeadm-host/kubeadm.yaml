apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
# kubeadm makes its first API call before it waits for the control plane. The default of one minute is
# too short for the start of an API server while other test nodes boot.
timeouts: {kubernetesAPICall: 4m}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.37.1
encryptionAlgorithm: ECDSA-P256 # faster to generate than RSA
imageRepository: localhost
# The name resolves to every control-plane node, and clients try the addresses in turn.
controlPlaneEndpoint: api.example.net:6443
dns: {disabled: true}
proxy: {disabled: true}
etcd:
  local:
    extraArgs:
      - {name: unsafe-no-fsync, value: "true"}
      - {name: election-timeout, value: "5000"}
# With long leases, these components keep running while the API server restarts, which saves CPU time.
controllerManager:
  extraArgs: [{name: leader-elect-lease-duration, value: 4m}, {name: leader-elect-renew-deadline, value: 3m}]
scheduler:
  extraArgs: [{name: leader-elect-lease-duration, value: 4m}, {name: leader-elect-renew-deadline, value: 3m}]
