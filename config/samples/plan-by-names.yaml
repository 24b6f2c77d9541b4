# A plan in a management cluster. It lists its nodes by name, because a selector cannot match the
# nodes of another cluster.
apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: workload-b
  annotations:
    kms.baokms.io/transit-key: transit-kms/keys/workload-b # used in suggested bao commands
spec:
  providerName: openbao-kms-workload-b # transit.keyIdScope.providerName on the nodes
  nodes:
    names: [cp-1, cp-2, cp-3]
  reportMaxAge: 3m
  settleTime: 5m # effective minimum; an API server can keep using the old key for this long
