# Flags that 'kubectl baokms init' reuses in later runs. The others are in config.yaml.
name: workload-a
fingerprint: cfg1.yHwIrx0S9XFM1Wd8NxPPnzOgVwBgTzQ1v0D3nhZhIDg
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
  user-id: 10001
inputs:
  - ca
