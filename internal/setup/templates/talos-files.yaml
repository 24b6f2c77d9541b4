# Talos machine configuration patch with the provider's configuration and this node's credential.
# WARNING: Talos does not redact these documents when it removes the secrets from a configuration.
{{- range $i, $file := .Bundle.FilesWithRole "provider"}}
{{- if $i}}
---
{{- end}}
apiVersion: v1alpha1
kind: EtcFileConfig
name: {{quote (slice .Target (len "/etc/"))}}
mode: 0o640
contents: {{quote (printf "%s" .Content)}}
{{- end}}
