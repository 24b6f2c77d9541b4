# The OpenBaoCluster CRD. Install it through ../../openbao-base, which protects it from deletion. The
# parent kustomization omits it, so that uninstalling the manager cannot delete an OpenBaoCluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - kms.baokms.io_openbaoclusters.yaml
