# The resources that the API server encrypts, and their providers. The first provider
# in a list encrypts new data, and each provider decrypts its own data.
# Provider fingerprint: cfg1.zMpHlC0CCkOLimhlZJ3Aay3jHAS7mwMv4lx7l1RmDBM
# Install this file on every control-plane node as
#   /etc/kubernetes/openbao-kms/encryption-config.yaml
#
# STEP 3 OF 3: the API server reads only data encrypted by this provider. Install this file only
# after every API server has loaded encryption-config.yaml and all objects have then been rewritten.
# A new cluster starts with this file.
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources:
      - "*.example.net"
      - "configmaps"
      - "secrets"
    providers:
      - kms:
          apiVersion: v2
          # The name is part of the prefix of every encrypted object in etcd. Never change it.
          name: "openbao-kms-workload-a"
          endpoint: "unix:///run/openbao-kms/kms.sock"
          # Longer than the provider's openbao.timeout (2s), so that the API server logs the
          # provider's error instead of a timeout.
          timeout: 3s
