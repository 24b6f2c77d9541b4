# Kubespray regenerates the API server's manifest from the inventory at every upgrade. Without these
# variables, the upgraded API server cannot read encrypted Secrets. Merge them with any values that
# your inventory already has. See docs/install/ansible.md.
kube_encrypt_secret_data: false # Kubespray's own encryption sets the same flag.
kube_kubeadm_apiserver_extra_args:
  encryption-provider-config: /etc/kubernetes/openbao-kms/encryption-config.yaml
  encryption-provider-config-automatic-reload: "true"
apiserver_extra_volumes:
  - name: openbao-kms-config
    hostPath: /etc/kubernetes/openbao-kms
    mountPath: /etc/kubernetes/openbao-kms
    readOnly: true
  - name: openbao-kms-socket
    hostPath: /run/openbao-kms
    mountPath: /run/openbao-kms
    readOnly: true

# Makes the baokms role verify the variables above and then install on a Kubespray node.
baokms_kubespray: true
