# A three-voter OpenBao cluster that tolerates one failure. It runs in a management cluster and
# stores keys for other clusters. Create the two Secrets first; see docs/openbao/install.md.
apiVersion: kms.baokms.io/v1alpha1
kind: OpenBaoCluster
metadata:
  name: bao
  namespace: baokms-openbao
spec:
  version: 2.7.2
  replicas: 3
  storage:
    size: 10Gi
  seal:
    static: {secretName: bao-seal, key: "2026"}
  init:
    adminCASecretName: bao-admins
  kmsKeys: # a non-empty list also enables deletion protection
    - {mountPath: transit-kms, keyName: workload-a}
