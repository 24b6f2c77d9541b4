# Protects other clusters' keys from accidental deletion. An OpenBaoCluster with kmsKeys in its spec or
# status can be deleted only if its confirm-deletion annotation is set to its name.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: bao-kms-openbao-deletion
  finalizers: [kms.baokms.io/uninstall-protection]
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kms.baokms.io]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [openbaoclusters]
  validations:
    - expression: >-
        size(oldObject.spec.?kmsKeys.orValue([])) + size(oldObject.?status.?kmsKeys.orValue([])) == 0 ||
        oldObject.metadata.?annotations[?'kms.baokms.io/confirm-deletion'].orValue('') == oldObject.metadata.name
      reason: Forbidden
      messageExpression: >-
        'other clusters cannot read their Secrets without the keys of the OpenBaoCluster ' + oldObject.metadata.name
        + ' (kmsKeys in its spec or status). If they are no longer needed, run: kubectl -n ' + oldObject.metadata.namespace
        + ' annotate openbaocluster ' + oldObject.metadata.name + ' kms.baokms.io/confirm-deletion=' + oldObject.metadata.name
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: bao-kms-openbao-deletion
  finalizers: [kms.baokms.io/uninstall-protection]
spec:
  policyName: bao-kms-openbao-deletion
  validationActions: [Deny]
---
# Deleting the CRD bypasses the policy above, and deleting the namespace removes OpenBao's pods and
# seal key regardless of it. Both therefore require the same confirmation.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: bao-kms-openbao-base-deletion
  finalizers: [kms.baokms.io/uninstall-protection]
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [customresourcedefinitions]
      - apiGroups: [""]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [namespaces]
  matchConditions:
    # resourceNames would not match a deletecollection request.
    - name: contains-openbaoclusters
      expression: oldObject.metadata.name in ['openbaoclusters.kms.baokms.io', 'baokms-openbao']
  validations:
    - expression: >-
        has(oldObject.metadata.deletionTimestamp) ||
        oldObject.metadata.?annotations[?'kms.baokms.io/confirm-deletion'].orValue('') == oldObject.metadata.name
      reason: Forbidden
      messageExpression: >-
        'deleting ' + oldObject.metadata.name + ' would delete its OpenBaoClusters. If they are no longer needed, run: kubectl annotate '
        + request.resource.resource + ' ' + oldObject.metadata.name + ' kms.baokms.io/confirm-deletion=' + oldObject.metadata.name
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: bao-kms-openbao-base-deletion
  finalizers: [kms.baokms.io/uninstall-protection]
spec:
  policyName: bao-kms-openbao-base-deletion
  validationActions: [Deny]
