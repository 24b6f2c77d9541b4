# The CRDs of the manager and the node reporters. ../openbao-base installs the one in ./openbao.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - bases/kms.baokms.io_kmsnodereports.yaml
  - bases/kms.baokms.io_kmsrotationplans.yaml
