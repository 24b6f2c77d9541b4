{{- /* Installers identify a stage by checksum, so a released version of this output must not change. */ -}}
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
{{- else if not .MigrateFrom}}
#
# WARNING: if kube-apiserver already has --encryption-provider-config, it cannot become ready with
# this file. Run init again and pass the existing file to --migrate-from.
{{- end}}
#
{{- if eq .Step "prepare"}}
# STEP 1 OF 3: the API server can decrypt with this provider, but writes data as before. Every API
# server must load this file before any of them gets encryption-config.yaml. Otherwise, it cannot
# read data that the other API servers encrypt.
{{- else if eq .Step "final"}}
# STEP 3 OF 3: the API server reads only data encrypted by this provider. Install this file only
# after every API server has loaded encryption-config.yaml and all objects have then been rewritten.
# A new cluster starts with this file.
{{- else}}
# STEP 2 OF 3: the API server encrypts with this provider and can still read older data. Every API
# server must load encryption-config-prepare.yaml before any of them gets this file.
{{- end}}
{{- if and .MigrateFrom (ne .Step "final")}}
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
{{- range .Groups}}
  - resources:
{{- range .Resources}}
      - {{quote .}}
{{- end}}
    providers:
{{- if and .Name (ne $.Step "prepare")}}{{template "kms" .}}{{end}}
{{- if or (not .Name) (ne $.Step "final")}}{{.OtherProviders}}{{end}}
{{- if and .Name (eq $.Step "prepare")}}{{template "kms" .}}{{end}}
{{- end}}
{{define "kms"}}
      - kms:
          apiVersion: v2
          # The name is part of the prefix of every encrypted object in etcd. Never change it.
          name: {{quote .Name}}
          endpoint: "unix://{{.SocketPath}}"
          # Longer than the provider's openbao.timeout (2s), so that the API server logs the
          # provider's error instead of a timeout.
          timeout: 3s
{{- end -}}
