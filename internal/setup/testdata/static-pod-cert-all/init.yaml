# Settings of 'kubectl baokms init'. The provider's own settings are in config.yaml.
# See https://github.com/baokms/baokms/blob/main/docs/reference/init.md

ca: ca.pem
nodes:
  - control-plane
for: static-pod
image: registry.example.net/bao-kms-provider:v1.2.3
resources:
  - secrets
  - configmaps
  - '*.example.net'
cert-common-name: control-plane-node
cert-days: 1825
user-id: 980
group-id: 981
# init records the values that must never change. Do not edit them.
recorded:
  name: workload-a
  fingerprint: cfg1.zMpHlC0CCkOLimhlZJ3Aay3jHAS7mwMv4lx7l1RmDBM
  permanent:
    for: static-pod
    group-id: "981"
    user-id: "980"
  groups:
    - name: openbao-kms-workload-a
      resources: [secrets, configmaps, '*.example.net']
