# Anyone who can create pods in the controller's namespace can obtain its token. These policies narrow
# the two patch permissions that RBAC cannot restrict to specific fields.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: bao-kms-openbao-volumes
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [persistentvolumes]
  matchConditions:
    - name: is-the-controller
      expression: request.userInfo.username == 'system:serviceaccount:baokms-openbao:bao-kms-openbao'
  validations:
    # The controller manages the namespaces in which it can update the status of OpenBaoClusters.
    - expression: >-
        has(oldObject.spec.claimRef) &&
        authorizer.group('kms.baokms.io').resource('openbaoclusters').subresource('status')
        .namespace(oldObject.spec.claimRef.namespace).check('update').allowed()
      reason: Forbidden
      message: the controller can modify only volumes that are claimed in a namespace that it manages
    - expression: >-
        [dyn(object.spec), dyn(oldObject.spec)].all(spec, spec.all(field,
        field == 'persistentVolumeReclaimPolicy' || dyn(object.spec)[?field] == dyn(oldObject.spec)[?field])) &&
        ['labels', 'annotations', 'finalizers', 'ownerReferences'].all(field,
        dyn(object.metadata)[?field] == dyn(oldObject.metadata)[?field])
      reason: Forbidden
      message: the controller can modify only the reclaim policy of a volume
    - expression: >-
        object.spec.persistentVolumeReclaimPolicy == 'Retain' ||
        object.spec.persistentVolumeReclaimPolicy == 'Delete' && oldObject.status.phase == 'Bound' &&
        oldObject.spec.claimRef.name.matches('^data-.+-[0-9]+$')
      reason: Forbidden
      message: the controller can set the reclaim policy only to Retain, or to Delete for a bound data volume
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: bao-kms-openbao-volumes
spec:
  policyName: bao-kms-openbao-volumes
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: bao-kms-openbao-controller
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kms.baokms.io]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [openbaoclusters]
  matchConditions:
    - name: is-the-controller
      expression: request.userInfo.username == 'system:serviceaccount:baokms-openbao:bao-kms-openbao'
  validations:
    - expression: >-
        object.spec == oldObject.spec &&
        dyn(object.metadata).?ownerReferences == dyn(oldObject.metadata).?ownerReferences &&
        dyn(object.metadata).?annotations[?'kms.baokms.io/confirm-deletion'] ==
        dyn(oldObject.metadata).?annotations[?'kms.baokms.io/confirm-deletion']
      reason: Forbidden
      message: the controller cannot change the spec or owners of an OpenBaoCluster, or confirm its deletion
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: bao-kms-openbao-controller
spec:
  policyName: bao-kms-openbao-controller
  validationActions: [Deny]
