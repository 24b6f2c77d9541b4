# A plan for the cluster that runs the manager. Commit it once: it follows every rotation of the
# Transit key and re-encrypts all Secrets when that is safe.
#
# To retire old key versions, replace this file with the output of `kubectl baokms retire`.
apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: workload-a
  annotations:
    kms.baokms.io/transit-key: transit-kms/keys/workload-a # used in suggested bao commands
spec:
  providerName: openbao-kms-workload-a # transit.keyIdScope.providerName on the nodes
  nodes: # optional; this selector is the default
    selector:
      matchExpressions:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists}
  rewrite:
    resources: [secrets] # every resource in the EncryptionConfiguration
