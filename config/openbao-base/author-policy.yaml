# Prevents privilege escalation through the controller. A spec chooses the image, volumes, Secrets and
# cloud identity of pods, so its author must be allowed to do the same directly. The built-in admin
# role is sufficient. The policy applies to every spec change, because almost any field can expose
# what another field refers to. CEL's cost limit requires a separate expression for each check.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: bao-kms-openbao-author
  finalizers: [kms.baokms.io/uninstall-protection]
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kms.baokms.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [openbaoclusters]
  matchConditions:
    - name: changes-the-spec
      expression: request.operation == 'CREATE' || object.spec != oldObject.spec
  validations:
    - expression: authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
      reason: Forbidden
      message: an OpenBaoCluster can mount any Secret, so its author needs permission to get secrets in the namespace
    - expression: authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      reason: Forbidden
      message: an OpenBaoCluster can run any image and mount any PVC, so its author needs permission to create pods in the namespace
    - expression: authorizer.group('').resource('serviceaccounts').namespace(request.namespace).check('patch').allowed()
      reason: Forbidden
      message: an OpenBaoCluster can assume a cloud identity, so its author needs permission to patch serviceaccounts in the namespace
    - expression: authorizer.group('').resource('services').namespace(request.namespace).check('create').allowed()
      reason: Forbidden
      message: an OpenBaoCluster can create a load balancer, so its author needs permission to create services in the namespace
    - expression: authorizer.group('networking.k8s.io').resource('networkpolicies').namespace(request.namespace).check('create').allowed()
      reason: Forbidden
      message: an OpenBaoCluster can allow network traffic, so its author needs permission to create networkpolicies in the namespace
    - expression: authorizer.group('').resource('persistentvolumeclaims').namespace(request.namespace).check('delete').allowed()
      reason: Forbidden
      message: an OpenBaoCluster can delete its volumes, so its author needs permission to delete persistentvolumeclaims in the namespace
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: bao-kms-openbao-author
  finalizers: [kms.baokms.io/uninstall-protection]
spec:
  policyName: bao-kms-openbao-author
  validationActions: [Deny]
