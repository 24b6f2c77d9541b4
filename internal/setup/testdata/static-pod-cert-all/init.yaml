# Flags that 'kubectl baokms init' reuses in later runs. The others are in config.yaml.
name: workload-a
fingerprint: cfg1.zMpHlC0CCkOLimhlZJ3Aay3jHAS7mwMv4lx7l1RmDBM
flags:
  backend: openbao
  bound-cidrs: []
  cert-common-name: control-plane-node
  cert-days: 1825
  for: static-pod
  group-id: 981
  image: registry.example.net/bao-kms-provider:v1.2.3
  new-cluster: false
  nodes:
    - control-plane
  resources:
    - secrets
    - configmaps
    - '*.example.net'
  user-id: 980
inputs:
  - ca
