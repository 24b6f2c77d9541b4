# Settings of 'kubectl baokms init'. The provider's own settings are in config.yaml.
# See https://github.com/baokms/baokms/blob/main/docs/reference/init.md

ca: ca.pem
nodes:
  - control-plane
for: systemd
resources:
  - secrets
  - configmaps
cert-days: 1825
# init records the values that must never change. Do not edit them.
recorded:
  name: workload-a
  fingerprint: cfg1.tiJ5laCDD3D282rtKEHs5wdnxAXInRJSv_Kpxga-me4
  permanent:
    for: systemd
  groups:
    - name: workload-a
      resources: [secrets]
    - name: workload-a-2
      resources: [configmaps]
staged-resources:
  - configmaps
