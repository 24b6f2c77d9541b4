# Runs a node reporter on each control-plane node. The only host path is the report socket's
# directory, mounted read-only, which still allows connecting to the socket. The reporter has no
# access to the KMS socket.
#
# Prerequisites on each node:
#   - The provider serves the report socket. Set `server.reportSocketPath`, or use
#     `kubectl baokms init`.
#   - `supplementalGroups` below contains the GID of `server.reportSocketGroup`, which must be the
#     same on all nodes. To check, run: stat -c %g /run/openbao-kms-report
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: bao-kms-node-reporter
  namespace: baokms-system
  labels:
    app.kubernetes.io/name: bao-kms-node-reporter
    app.kubernetes.io/part-of: baokms
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: bao-kms-node-reporter
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: bao-kms-node-reporter
        app.kubernetes.io/part-of: baokms
    spec:
      # The policy in ../admission reads the node name from the pod's service account token.
      serviceAccountName: bao-kms-node-reporter
      enableServiceLinks: false
      # The label's value differs between distributions, and so do the taints.
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - key: node-role.kubernetes.io/control-plane
                    operator: Exists
      tolerations:
        - operator: Exists
      securityContext:
        # Must differ from the provider's user, which owns the key registry.
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # Grants access to the report socket; see the prerequisites above.
        supplementalGroups: [10002]
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: node-reporter
          image: bao-kms-manager:latest # replace with your image, pinned by digest
          args:
            - node-reporter
            - --report-socket=/run/openbao-kms-report/report.sock
            # The node-local API server. The brackets are required for IPv6 and accepted for IPv4.
            - --api-server-metrics=[$(HOST_IP)]:6443
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: HOST_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIP
          ports:
            - name: probes
              containerPort: 8084
          livenessProbe:
            httpGet:
              path: /healthz
              port: probes
            initialDelaySeconds: 10
            periodSeconds: 20
          # The pod is ready while its latest report is stored in the API server. An unreachable
          # provider is recorded in the report and does not make the pod unready.
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            periodSeconds: 10
          resources:
            requests:
              cpu: 10m
              memory: 32Mi
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: report
              mountPath: /run/openbao-kms-report
              readOnly: true
      volumes:
        # DirectoryOrCreate would create a root-owned directory that the provider cannot write to.
        - name: report
          hostPath:
            path: /run/openbao-kms-report
            type: Directory
