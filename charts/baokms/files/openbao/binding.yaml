# The controller's service account and its bindings to the roles in role.yaml.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: bao-kms-openbao
  namespace: baokms-openbao
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: bao-kms-openbao
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: bao-kms-openbao
subjects:
  - kind: ServiceAccount
    name: bao-kms-openbao
    namespace: baokms-openbao
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: bao-kms-openbao
  namespace: baokms-openbao
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: bao-kms-openbao
subjects:
  - kind: ServiceAccount
    name: bao-kms-openbao
    namespace: baokms-openbao
