# The resources that the API server encrypts, and their providers. The first provider
# in a list encrypts new data, and each provider decrypts its own data.
# Provider fingerprint: cfg1.zMpHlC0CCkOLimhlZJ3Aay3jHAS7mwMv4lx7l1RmDBM
# Install this file on every control-plane node as
#   /etc/kubernetes/openbao-kms/encryption-config.yaml
#
# WARNING: if kube-apiserver already has --encryption-provider-config, it cannot become ready with
# this file. Run init again and pass the existing file to --migrate-from.
#
# STEP 1 OF 3: the API server can decrypt with this provider, but writes data as before. Every API
# server must load this file before any of them gets encryption-config.yaml. Otherwise, it cannot
# read data that the other API servers encrypt.
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources:
      - "*.example.net"
      - "configmaps"
      - "secrets"
    providers:
      - identity: {}
      - kms:
          apiVersion: v2
          # The name is part of the prefix of every encrypted object in etcd. Never change it.
          name: "openbao-kms-workload-a"
          endpoint: "unix:///run/openbao-kms/kms.sock"
          # Longer than the provider's openbao.timeout (2s), so that the API server logs the
          # provider's error instead of a timeout.
          timeout: 3s
