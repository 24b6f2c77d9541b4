# Talos machine configuration patch that mounts the provider's socket into kube-apiserver. Apply it
# only ONCE per control-plane node. A second application duplicates the mount, and the API server
# then fails to start.
#
# KubeAPIServerConfig cannot mount volumes, so this patch moves its settings to cluster.apiServer.
# The API server loses its startup, liveness and readiness probes, and ignores
# KubeAuthenticationConfig. The patch sets the image, so regenerate it after a Kubernetes upgrade.
apiVersion: v1alpha1
kind: KubeAPIServerConfig
$patch: delete
---
cluster:
  controlPlane:
    localAPIServerPort: 7443
  apiServer:
    certSANs: [api.example.net]
    env:
      GOGC: "80"
    extraArgs:
      event-ttl: 2h
    image: registry.example.net/kube-apiserver:v1.36.1
    resources:
      requests:
        cpu: 1
    extraVolumes:
      # KubeAPIServerConfig mounts the host's CA certificates implicitly.
      - {hostPath: /etc/ssl/certs, mountPath: /etc/ssl/certs, readonly: true}
      # Mount the directory, because the provider re-creates the socket when it restarts.
      - {hostPath: /run/openbao-kms, mountPath: /run/openbao-kms, readonly: true}
