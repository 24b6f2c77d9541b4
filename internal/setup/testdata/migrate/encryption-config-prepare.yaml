# The resources that the API server encrypts, and their providers. The first provider
# in a list encrypts new data, and each provider decrypts its own data.
# Provider fingerprint: cfg1.yHwIrx0S9XFM1Wd8NxPPnzOgVwBgTzQ1v0D3nhZhIDg
# Install this file on every control-plane node as
#   /etc/kubernetes/openbao-kms/encryption-config.yaml
#
# STEP 1 OF 3: the API server can decrypt with this provider, but writes data as before. Every API
# server must load this file before any of them gets encryption-config.yaml. Otherwise, it cannot
# read data that the other API servers encrypt.
#
# WARNING: this file contains the keys of the previous configuration. Keep it secret.
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources:
      - "*.apps"
    providers:
      - kms: {name: oldest, endpoint: "unix:///run/other/v1.sock", cachesize: 100, timeout: 3s}
      - identity: {}
      - kms:
          apiVersion: v2
          # The name is part of the prefix of every encrypted object in etcd. Never change it.
          name: "openbao-kms-workload-a-3"
          endpoint: "unix:///run/openbao-kms/kms.sock"
          # Longer than the provider's openbao.timeout (2s), so that the API server logs the
          # provider's error instead of a timeout.
          timeout: 3s
  - resources:
      - "configmaps"
    providers:
      - kms:
          apiVersion: v2
          name: other
          endpoint: unix:///run/other/v2.sock
      - identity: {}
      - kms:
          apiVersion: v2
          # The name is part of the prefix of every encrypted object in etcd. Never change it.
          name: "openbao-kms-workload-a-2"
          endpoint: "unix:///run/openbao-kms/kms.sock"
          # Longer than the provider's openbao.timeout (2s), so that the API server logs the
          # provider's error instead of a timeout.
          timeout: 3s
  - resources:
      - "secrets"
    providers:
      - aescbc: {keys: [{name: 2026-01-01, secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}, {name: 2025-01-01, secret: ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=}]}
      - identity: {}
      - kms:
          apiVersion: v2
          # The name is part of the prefix of every encrypted object in etcd. Never change it.
          name: "openbao-kms-workload-a"
          endpoint: "unix:///run/openbao-kms/kms.sock"
          # Longer than the provider's openbao.timeout (2s), so that the API server logs the
          # provider's error instead of a timeout.
          timeout: 3s
