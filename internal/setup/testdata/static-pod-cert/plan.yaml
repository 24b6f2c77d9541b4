# Apply this plan after you install the optional manager, which then tracks every key rotation.
apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: "workload-a"
  annotations:
    kms.baokms.io/transit-key: "transit-kms/keys/workload-a"
spec:
  providerName: "openbao-kms-workload-a"
  rewrite:
    resources:
      - "secrets"
