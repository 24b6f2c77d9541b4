# OpenBao and its controller satisfy the `restricted` Pod Security level.
apiVersion: v1
kind: Namespace
metadata:
  name: baokms-openbao
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/audit: restricted
    pod-security.kubernetes.io/warn: restricted
