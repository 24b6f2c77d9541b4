# Settings of 'kubectl baokms init'. The provider's own settings are in config.yaml.
# See https://github.com/baokms/baokms/blob/main/docs/reference/init.md

ca: ca.pem
nodes:
  - control-plane
for: static-pod
image: registry.example.net/bao-kms-provider:v1.2.3
resources:
  - secrets
cert-common-name: control-plane-node
cert-days: 1825
user-id: 10001
group-id: 10001
# init records the values that must never change. Do not edit them.
recorded:
  name: workload-a
  fingerprint: cfg1.yHwIrx0S9XFM1Wd8NxPPnzOgVwBgTzQ1v0D3nhZhIDg
  permanent:
    for: static-pod
    group-id: "10001"
    user-id: "10001"
  groups:
    - name: openbao-kms-workload-a
      resources: [secrets]
