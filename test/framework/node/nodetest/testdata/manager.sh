# Installs the manager from the release manifests, as in docs/manager.md, and creates a plan.
kubectl apply --server-side -f release/install.yaml
kubectl wait --for=create --timeout=2m knr/openbao-kms-workload-a.node
kubectl apply -f - <<'PLAN'
apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata: {name: first}
spec:
  providerName: openbao-kms-workload-a
PLAN
kubectl wait --for=condition=Converged --timeout=2m krp/first
kubectl --namespace baokms-system rollout status deployment/bao-kms-manager daemonset/bao-kms-node-reporter --timeout=2m
kubectl get baokms
