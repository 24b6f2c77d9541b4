# kube-apiserver settings for k3s. The installer writes this file to
#   /etc/rancher/k3s/config.yaml.d/openbao-kms.yaml
# The + suffix appends to the values from config.yaml and earlier drop-in files. Files that sort
# after this one must also use +, or they override these values.
kube-apiserver-arg+:
- encryption-provider-config=/etc/kubernetes/openbao-kms/encryption-config.yaml
# The API server reloads a changed file within a minute and ignores an invalid one.
- encryption-provider-config-automatic-reload=true
