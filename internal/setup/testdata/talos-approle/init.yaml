# Settings of 'kubectl baokms init'. The provider's own settings are in config.yaml.
# See https://github.com/baokms/baokms/blob/main/docs/reference/init.md

ca: ca.pem
nodes:
  - control-plane
for: talos
image: registry.example.net/bao-kms-provider:v1.2.3
resources:
  - secrets
migrate-from: private/migrate-from.yaml
talos-config: private/talos-config.yaml
new-cluster: false
# init records the values that must never change. Do not edit them.
recorded:
  name: workload-a
  fingerprint: cfg1.yHwIrx0S9XFM1Wd8NxPPnzOgVwBgTzQ1v0D3nhZhIDg
  permanent:
    for: talos
  groups:
    - name: openbao-kms-workload-a
      resources: [secrets]
