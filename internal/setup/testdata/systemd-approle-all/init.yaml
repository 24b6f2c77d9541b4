# Flags that 'kubectl baokms init' reuses in later runs. The others are in config.yaml.
name: workload-a
fingerprint: cfg1.zMpHlC0CCkOLimhlZJ3Aay3jHAS7mwMv4lx7l1RmDBM
flags:
  backend: openbao
  bound-cidrs: []
  cert-common-name: ""
  cert-days: 1825
  for: systemd
  group-id: 10001
  image: ""
  new-cluster: false
  nodes:
    - control-plane
  resources:
    - secrets
    - configmaps
    - '*.example.net'
  user-id: 10001
inputs:
  - ca
