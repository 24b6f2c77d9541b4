# The resources that the API server encrypts, and their providers. The first provider
# in a list encrypts new data, and each provider decrypts its own data.
# Provider fingerprint: cfg1.tiJ5laCDD3D282rtKEHs5wdnxAXInRJSv_Kpxga-me4
# Install this file on every control-plane node as
#   /etc/kubernetes/openbao-kms/encryption-config.yaml
#
# STEP 1 OF 3: the API server can decrypt with this provider, but writes data as before. Every API
# server must load this file before any of them gets encryption-config.yaml. Otherwise, it cannot
# read data that the other API servers encrypt.
#
# WARNING: this step concerns only "configmaps". All other resources
# must have completed step 3. See staged-resources in init.yaml.
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources:
      - "configmaps"
    providers:
      - identity: {}
      - kms:
          apiVersion: v2
          # The name is part of the prefix of every encrypted object in etcd. Never change it.
          name: "workload-a-2"
          endpoint: "unix:///run/openbao-kms/kms.sock"
          # Longer than the provider's openbao.timeout (2s), so that the API server logs the
          # provider's error instead of a timeout.
          timeout: 3s
  - resources:
      - "secrets"
    providers:
      - kms:
          apiVersion: v2
          # The name is part of the prefix of every encrypted object in etcd. Never change it.
          name: "workload-a"
          endpoint: "unix:///run/openbao-kms/kms.sock"
          # Longer than the provider's openbao.timeout (2s), so that the API server logs the
          # provider's error instead of a timeout.
          timeout: 3s
