# kube-apiserver settings for every control-plane node. Merge them into kubeadm's
# ClusterConfiguration. kubeadm regenerates the manifest from it on every upgrade and join, which
# discards direct edits. Before kubeadm 1.31, extraArgs is a map:
#   extraArgs: {encryption-provider-config: ..., ...}
apiServer:
  extraArgs:
  - {name: encryption-provider-config, value: /etc/kubernetes/openbao-kms/encryption-config.yaml}
  # The API server reloads a changed file within a minute and ignores an invalid one.
  - {name: encryption-provider-config-automatic-reload, value: "true"}
  extraVolumes:
  - {name: openbao-kms-config, hostPath: /etc/kubernetes/openbao-kms, mountPath: /etc/kubernetes/openbao-kms, readOnly: true, pathType: Directory}
  # Mount the directory, because the provider re-creates the socket when it restarts.
  - {name: openbao-kms-socket, hostPath: /run/openbao-kms, mountPath: /run/openbao-kms, readOnly: true, pathType: Directory}
  # Only this cluster's bundles contain this file. On a node that joins with another bundle, the
  # kubelet does not start the API server, which would write data that the others cannot read.
  - {name: openbao-kms-cluster, hostPath: /etc/kubernetes/openbao-kms/cluster-{{.InstanceName}}, mountPath: /etc/openbao-kms-cluster/{{.InstanceName}}, readOnly: true, pathType: File}
