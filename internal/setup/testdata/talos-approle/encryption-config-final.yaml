# The resources that the API server encrypts, and their providers. The first provider
# in a list encrypts new data, and each provider decrypts its own data.
# Provider fingerprint: cfg1.yHwIrx0S9XFM1Wd8NxPPnzOgVwBgTzQ1v0D3nhZhIDg
# Apply this machine configuration patch to every control-plane node.
#
# STEP 3 OF 3: the API server reads only data encrypted by this provider. Install this file only
# after every API server has loaded encryption-config.yaml and all objects have then been rewritten.
# A new cluster starts with this file.
apiVersion: v1alpha1
kind: KubeEtcdEncryptionConfig
# Delete the existing document, which would otherwise be merged with the one below.
$patch: delete
---
# Configurations created before Talos 1.14 store the same keys in these fields.
cluster:
  secretboxEncryptionSecret: {$patch: delete}
  aescbcEncryptionSecret: {$patch: delete}
---
apiVersion: v1alpha1
kind: KubeEtcdEncryptionConfig
config:
  resources:
  - resources:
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
