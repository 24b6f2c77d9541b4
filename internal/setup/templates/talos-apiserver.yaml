# Talos machine configuration patch that mounts the provider's socket into kube-apiserver. Apply it
# only ONCE per control-plane node. A second application duplicates the mount, and the API server
# then fails to start.
{{- if .Talos.HasDocument}}
#
# KubeAPIServerConfig cannot mount volumes, so this patch moves its settings to cluster.apiServer.
# The API server loses its startup, liveness and readiness probes, and ignores
# KubeAuthenticationConfig. The patch sets the image, so regenerate it after a Kubernetes upgrade.
apiVersion: v1alpha1
kind: KubeAPIServerConfig
$patch: delete
---
{{- end}}
cluster:
{{- with .Talos.Port}}
  controlPlane:
    localAPIServerPort: {{.}}
{{- end}}
  apiServer:
{{- with .Talos.Settings}}
    {{indent 4 .}}
{{- end}}
    extraVolumes:
{{- if .Talos.HasDocument}}
      # KubeAPIServerConfig mounts the host's CA certificates implicitly.
      - {hostPath: /etc/ssl/certs, mountPath: /etc/ssl/certs, readonly: true}
{{- end}}
      # Mount the directory, because the provider re-creates the socket when it restarts.
      - {hostPath: /run/openbao-kms, mountPath: /run/openbao-kms, readonly: true}
