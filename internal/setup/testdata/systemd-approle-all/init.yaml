# Settings of 'kubectl baokms init'. The provider's own settings are in config.yaml.
# See https://github.com/baokms/baokms/blob/main/docs/reference/init.md

ca: ca.pem
nodes:
  - control-plane
for: systemd
resources:
  - secrets
  - configmaps
  - '*.example.net'
# init records the values that must never change. Do not edit them.
recorded:
  name: workload-a
  fingerprint: cfg1.zMpHlC0CCkOLimhlZJ3Aay3jHAS7mwMv4lx7l1RmDBM
  permanent:
    for: systemd
  groups:
    - name: openbao-kms-workload-a
      resources: [secrets, configmaps, '*.example.net']
