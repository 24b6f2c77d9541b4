# Apply this plan after you install the optional manager, which then tracks every key rotation.
apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: "workload-a"
  annotations:
    kms.baokms.io/transit-key: "transit-kms/keys/workload-a"
    kms.baokms.io/openbao-namespace: "team/project"
spec:
  providerName: "openbao-kms-workload-a"
  # The EncryptionConfiguration has a wildcard, but a plan must name each resource. To rewrite
  # objects after a rotation, list all encrypted resources:
  # rewrite: {resources: [secrets]}
