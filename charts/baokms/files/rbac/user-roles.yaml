# Roles for users and pipelines. The viewer and editor roles aggregate into the built-in view, edit
# and admin roles. Approving a retirement requires the separate `approve` verb, which the policy
# below enforces. Cluster administrators have that verb.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: bao-kms-viewer
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [kms.baokms.io]
    resources: [kmsrotationplans, kmsnodereports]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: bao-kms-editor
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [kms.baokms.io]
    resources: [kmsrotationplans]
    verbs: [create, update, patch, delete]
---
# Bind this role and bao-kms-editor to the identity that applies approvals, such as Argo CD.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: bao-kms-approver
rules:
  - apiGroups: [kms.baokms.io]
    resources: [kmsrotationplans]
    verbs: [approve]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: bao-kms-approval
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
    - name: has-retirement
      expression: >-
        has(object.spec.retirement)
    - name: changes-retirement
      expression: >-
        oldObject == null || object.spec.retirement != oldObject.spec.?retirement.orValue(null)
  validations:
    - expression: >-
        authorizer.group('kms.baokms.io').resource('kmsrotationplans').name(object.metadata.name).check('approve').allowed()
      reason: Forbidden
      messageExpression: >-
        'approving KMSRotationPlan ' + object.metadata.name + ' requires the approve verb; bind the ClusterRole'
        + ' bao-kms-approver to ' + request.userInfo.username + ', or apply the change as an authorized user'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: bao-kms-approval
spec:
  policyName: bao-kms-approval
  validationActions: [Deny]
