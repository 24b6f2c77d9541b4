# The resources that the API server encrypts, and their providers. The first provider
# in a list encrypts new data, and each provider decrypts its own data.
# Provider fingerprint: cfg1.zMpHlC0CCkOLimhlZJ3Aay3jHAS7mwMv4lx7l1RmDBM
# Install this file on every control-plane node as
#   /etc/kubernetes/openbao-kms/encryption-config.yaml
#
# WARNING: if kube-apiserver already has --encryption-provider-config, it cannot become ready with
# this file. Run init again and pass the existing file to --migrate-from.
#
# STEP 2 OF 3: the API server encrypts with this provider and can still read older data. Every API
# server must load encryption-config-prepare.yaml before any of them gets this file.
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
      - identity: {}
