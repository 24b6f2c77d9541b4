# Installs the OpenBaoCluster controller in a management cluster:
#
#   kubectl apply --server-side -k config/openbao-base
#   kubectl apply --server-side -k config/openbao
#
# The controller reconciles the OpenBaoClusters in its own namespace, baokms-openbao. It is
# independent of ../manager and shares only the image with it. Deleting these objects leaves OpenBao
# running.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - role.yaml
  - binding.yaml
  - user-roles.yaml
  - controller-policy.yaml
  - deployment.yaml
  - service.yaml
