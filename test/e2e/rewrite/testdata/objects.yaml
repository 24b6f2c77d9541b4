# Objects whose updates involve defaulting, allocation or built-in admission.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {mutate: "true"}}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {containers: [{name: web, image: web}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: web}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: web, image: web}]}}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, externalTrafficPolicy: Local, ports: [{port: 80}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: web}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Event
metadata: {name: web}
involvedObject: {kind: Pod, namespace: default, name: web}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web, labels: {mutate: "true"}}
data: {value: original}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: web, labels: {mutate: "true"}}
---
apiVersion: v1
kind: Namespace
metadata: {name: grafana}
---
apiVersion: v1
kind: Secret
metadata: {name: grafana, namespace: grafana, labels: {mutate: "true"}}
immutable: true
stringData: {value: original}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: things.example.org}
spec:
  group: example.org
  scope: Cluster
  names: {kind: Thing, plural: things}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, properties: {size: {type: number, default: 1}}}}
