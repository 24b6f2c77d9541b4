# The resources that the API server encrypts, and their providers. The first provider
# in a list encrypts new data, and each provider decrypts its own data.
# Provider fingerprint: {{.Fingerprint}}
{{- if eq .For "talos"}}
# Apply this machine configuration patch to every control-plane node.
{{- else}}
# Install this file on every control-plane node as
#   /etc/kubernetes/openbao-kms/encryption-config.yaml
{{- end}}
{{- if .NewCluster}}
#
# WARNING: this patch deletes the Talos encryption key. Use it only for a new cluster and for the
# nodes that join it.
{{- else if and (ne .Stage 3) (not .MigrateFrom) (not .StagedResources)}}
#
# WARNING: if kube-apiserver already has --encryption-provider-config, it cannot become ready with
# this file. Run init again and pass the existing file to --migrate-from.
{{- end}}
#
{{- if and .IsRemoval (ne .Stage 3)}}
# REMOVAL: install encryption-config.yaml on every node, and then encryption-config-prepare.yaml.
# Rewrite all objects of the resources below before any node gets encryption-config-final.yaml.
{{- else if eq .Stage 1}}
# STEP 1 OF 3: the API server can decrypt with this provider, but writes data as before. Every API
# server must load this file before any of them gets encryption-config.yaml. Otherwise, it cannot
# read data that the other API servers encrypt.
{{- else if eq .Stage 3}}
# STEP 3 OF 3: the API server reads only data encrypted by this provider. Install this file only
# after every API server has loaded encryption-config.yaml and all objects have then been rewritten.
# A new cluster starts with this file.
{{- else}}
# STEP 2 OF 3: the API server encrypts with this provider and can still read older data. Every API
# server must load encryption-config-prepare.yaml before any of them gets this file.
{{- end}}
{{- if and .StagedResources (ne .Stage 3)}}
#
# WARNING: this step concerns only {{quoteall .StagedResources}}. All other resources
# must have completed step 3. See staged-resources in init.yaml.
{{- end}}
{{- if and .MigrateFrom (ne .Stage 3)}}
#
# WARNING: this file contains the keys of the previous configuration. Keep it secret.
{{- end}}
{{- if eq .For "talos"}}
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
{{- else}}
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
{{- end}}
{{- range .Rules}}
  - resources:
{{- range .Resources}}
      - {{quote .}}
{{- end}}
    providers:
{{- .Before}}
{{- if .Name}}
      - kms:
          apiVersion: v2
          # The name is part of the prefix of every encrypted object in etcd. Never change it.
          name: {{quote .Name}}
          endpoint: "unix://{{$.Instance.SocketPath}}"
          # Longer than the provider's openbao.timeout (2s), so that the API server logs the
          # provider's error instead of a timeout.
          timeout: 3s
{{- end}}
{{- .After}}
{{- end}}
