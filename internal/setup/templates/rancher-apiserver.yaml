# kube-apiserver settings for {{if eq .For "rke2"}}RKE2{{else}}k3s{{end}}. The installer writes this file to
#   /etc/rancher/{{.For}}/config.yaml.d/openbao-kms.yaml
# The + suffix appends to the values from config.yaml and earlier drop-in files. Files that sort
# after this one must also use +, or they override these values.
kube-apiserver-arg+:
- encryption-provider-config=/etc/kubernetes/openbao-kms/encryption-config.yaml
# The API server reloads a changed file within a minute and ignores an invalid one.
- encryption-provider-config-automatic-reload=true
{{- if eq .For "rke2"}}
kube-apiserver-extra-mount+:
# RKE2 mounts the flag's file by itself, but the API server sees a replaced file only if its
# directory is mounted too.
- /etc/kubernetes/openbao-kms:/etc/kubernetes/openbao-kms:ro
# Mount the directory, because the provider re-creates the socket when it restarts.
- /run/openbao-kms:/run/openbao-kms:ro
{{- end}}
