version: v1alpha1
machine:
  type: controlplane
  token: CanaryToken
---
apiVersion: v1alpha1
kind: KubeAPIServerConfig
image: registry.example.net/kube-apiserver:v1.36.1
apiPort: 7443
extraArgs:
  event-ttl: 2h
env:
  GOGC: "80"
resources:
  requests:
    cpu: 1
certExtraSANs: [api.example.net]
---
apiVersion: v1alpha1
kind: KubeAuthenticationConfig
configuration:
  jwt: []
