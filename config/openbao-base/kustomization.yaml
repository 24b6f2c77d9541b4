# The objects that OpenBaoClusters need with or without the controller. Apply them before ../openbao:
#
#   kubectl apply --server-side -k config/openbao-base
#
# Deleting the CRD or the namespace deletes every OpenBaoCluster. Do not include this directory in
# another kustomization, so that uninstalling a controller cannot remove them.
#
# An admission policy cannot deny its own deletion, so a finalizer keeps the policies and RBAC objects
# in effect until an administrator removes it. See docs/openbao/install.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
commonAnnotations:
  argocd.argoproj.io/sync-options: Delete=false,Prune=false
  kustomize.toolkit.fluxcd.io/prune: disabled
resources:
  - ../crd/openbao
  - namespace.yaml
  - token-review.yaml
  - author-policy.yaml
  - deletion-policy.yaml
