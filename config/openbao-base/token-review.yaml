# OpenBao verifies the tokens of the controller and its Jobs with TokenReviews. Each OpenBaoCluster has
# its own service account, so the binding covers the namespace. A TokenReview only describes a token
# that the caller already has.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: bao-kms-openbao-token-review
  finalizers: [kms.baokms.io/uninstall-protection]
rules:
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: bao-kms-openbao-token-review
  finalizers: [kms.baokms.io/uninstall-protection]
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: bao-kms-openbao-token-review
subjects:
  - kind: Group
    apiGroup: rbac.authorization.k8s.io
    name: system:serviceaccounts:baokms-openbao
