# The manager runs two replicas with leader election. It only needs access to the API server and
# mounts no host paths, Secrets or other volumes.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: bao-kms-manager
  namespace: baokms-system
  labels:
    app.kubernetes.io/name: bao-kms-manager
    app.kubernetes.io/part-of: baokms
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: bao-kms-manager
  template:
    metadata:
      labels:
        app.kubernetes.io/name: bao-kms-manager
        app.kubernetes.io/part-of: baokms
    spec:
      serviceAccountName: bao-kms-manager
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      # Tolerate the control-plane taints of kubeadm, k3s and RKE2, in case there are no workers.
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists}
        - {key: node-role.kubernetes.io/etcd, operator: Exists}
        - {key: CriticalAddonsOnly, operator: Exists}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: bao-kms-manager
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: bao-kms-manager
      # Allows the manager to finish pending writes and release the leader lease.
      terminationGracePeriodSeconds: 40
      containers:
        - name: manager
          image: bao-kms-manager:latest # replace with your image, pinned by digest
          args: [run]
          ports:
            - name: metrics
              containerPort: 8443
            - name: probes
              containerPort: 8083
          livenessProbe:
            httpGet:
              path: /healthz
              port: probes
            initialDelaySeconds: 10
            periodSeconds: 20
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            periodSeconds: 10
          resources:
            requests:
              cpu: 50m
              memory: 128Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
