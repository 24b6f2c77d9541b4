# Simulates a cloud provider. Volumes are directories on the node. LoadBalancer Services get the
# address of the host name used in the documentation, and kube-proxy routes it.
echo 192.0.2.1 openbao.example.net >> /etc/hosts
kubectl get services --all-namespaces --watch --output \
	jsonpath='{.metadata.namespace} {.metadata.name} {.spec.type} {.status.loadBalancer.ingress}{"\n"}' 2>/dev/null |
	while read -r namespace name type ingress; do
		[ "$type$ingress" != LoadBalancer ] || kubectl --namespace "$namespace" patch service "$name" --subresource=status \
			--patch '{"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}'
	done > /var/log/loadbalancer.log 2>&1 &
kubectl apply -f - <<'CLASS'
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
CLASS
for i in $(seq 20); do
	mkdir -p /var/lib/volumes/$i
	cat <<VOLUME
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-$i}
spec:
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  persistentVolumeReclaimPolicy: Retain
  local: {path: /var/lib/volumes/$i}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node]}]}]}}
---
VOLUME
done | kubectl apply -f - > /dev/null
