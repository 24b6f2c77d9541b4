# Sample policy that restricts retirement approvals to one group. No kustomization includes it.
# Without it, any user with the `approve` verb (../rbac/user-roles.yaml) can approve, including
# cluster administrators. Replace kms-approvers with your reviewers' group or, for GitOps, with the
# pipeline's group, such as system:serviceaccounts:argocd. Then run:
#
#   kubectl apply -f config/admission/approvers.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: bao-kms-approvers
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [kms.baokms.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [kmsrotationplans]
  matchConditions:
  # Removing a retirement requires only permission to edit the plan.
  - name: approves
    expression: >-
      has(object.spec.retirement) &&
      (oldObject == null || object.spec.retirement != oldObject.spec.?retirement.orValue(null))
  variables:
  - name: approvers
    expression: "'kms-approvers'"
  validations:
  - expression: variables.approvers in request.userInfo.?groups.orValue([])
    reason: Forbidden
    messageExpression: >-
      'only members of the group ' + variables.approvers + ' may approve the KMSRotationPlan ' + object.metadata.name
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: bao-kms-approvers
spec:
  policyName: bao-kms-approvers
  validationActions: [Deny]
