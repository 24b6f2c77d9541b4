---
apiVersion: v1
data:
  config.hcl: |
    ui           = false
    cluster_name = "keys/bao"

    listener "tcp" {
      address         = ":8200"
      cluster_address = ":8201"
      tls_cert_file   = "/openbao/tls/tls.crt"
      tls_key_file    = "/openbao/tls/tls.key"
      tls_auto_reload          = true
      tls_auto_reload_interval = "10s"
      telemetry {
        disallow_metrics = true
      }
    }

    listener "tcp" {
      address       = ":8202"
      tls_cert_file = "/openbao/tls/tls.crt"
      tls_key_file  = "/openbao/tls/tls.key"
      tls_auto_reload          = true
      tls_auto_reload_interval = "10s"
      telemetry {
        metrics_only                   = true
        unauthenticated_metrics_access = true
      }
    }

    telemetry {
      disable_hostname          = true
      prometheus_retention_time = "5m"
    }

    # Holders of recovery keys can generate a root token through kubectl exec.
    listener "unix" {
      address                                  = "/tmp/recovery.sock"
      disable_unauthed_generate_root_endpoints = false
    }

    storage "raft" {
      path = "/openbao/data"
      retry_join {
        leader_api_addr       = "https://bao.keys.svc:8200"
        leader_tls_servername = "bao.keys.svc"
        leader_ca_cert_file   = "/openbao/tls/ca.crt"
      }
    }

    seal "static" {
      current_key_id = "2027"
      current_key    = "file:///openbao/seal/2027"
      previous_key_id = "2026"
      previous_key    = "file:///openbao/seal/2026"
    }
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
    kms.baokms.io/role: server-config
  name: bao-config-ccc9007b44f72d47
  namespace: keys
---
apiVersion: v1
data:
  approval.hcl: ""
  login.sh: |
    bao write sys/auth/jwt - <<'REQUEST'
    {
      "config": {
        "max_lease_ttl": "1h"
      },
      "list": [
        "a\n\"${b}\"",
        1.5,
        true
      ],
      "type": "jwt"
    }
    REQUEST
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao-config
  namespace: keys
---
apiVersion: v1
data:
  bao-0.hcl: |
    initialize "baokms" {
      request "login" {
        operation = "update"
        path      = "sys/auth/jwt"
        data      = {
          "config" = {
            "max_lease_ttl" = "1h"
          }
          "list" = ["a\n\"\u0024{b}\"", 1.5, true]
          "type" = "jwt"
        }
      }
    }
kind: ConfigMap
metadata:
  annotations:
    kms.baokms.io/founding: u
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao-initialize
  namespace: keys
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao-internal
  namespace: keys
spec:
  clusterIP: None
  ports:
  - name: https
    port: 8200
    protocol: TCP
    targetPort: 8200
  - name: metrics
    port: 8202
    protocol: TCP
    targetPort: 8202
  publishNotReadyAddresses: true
  selector:
    kms.baokms.io/openbao: bao
status:
  loadBalancer: {}
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao
  namespace: keys
spec:
  ports:
  - name: https
    port: 8200
    protocol: TCP
    targetPort: 8200
  selector:
    kms.baokms.io/openbao: bao
    kms.baokms.io/serving: "true"
status:
  loadBalancer: {}
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao
  namespace: keys
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao-snapshot
  namespace: keys
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao-drill
  namespace: keys
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao
  namespace: keys
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      kms.baokms.io/openbao: bao
      kms.baokms.io/role: voter
  unhealthyPodEvictionPolicy: AlwaysAllow
status:
  currentHealthy: 0
  desiredHealthy: 0
  disruptionsAllowed: 0
  expectedPods: 0
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao
  namespace: keys
spec:
  podSelector:
    matchLabels:
      kms.baokms.io/openbao: bao
      kms.baokms.io/serving: "true"
  policyTypes:
  - Ingress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao-internal
  namespace: keys
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels:
          kms.baokms.io/openbao: bao
    ports:
    - port: 8200
      protocol: TCP
    - port: 8201
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: ""
      podSelector:
        matchLabels:
          app.kubernetes.io/name: bao-kms-openbao
    - podSelector:
        matchLabels:
          kms.baokms.io/openbao-client: bao
    ports:
    - port: 8200
      protocol: TCP
  - ports:
    - port: 8202
      protocol: TCP
  podSelector:
    matchLabels:
      kms.baokms.io/openbao: bao
  policyTypes:
  - Ingress
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  annotations:
    kms.baokms.io/image: openbao/openbao:2.7.2
    kms.baokms.io/version: 2.7.2
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao
  namespace: keys
spec:
  ordinals:
    start: 0
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 1
  selector:
    matchLabels:
      kms.baokms.io/openbao: bao
      kms.baokms.io/role: voter
  serviceName: bao-internal
  template:
    metadata:
      annotations:
        kms.baokms.io/image: openbao/openbao:2.7.2
        kms.baokms.io/previous-seal-key: "2026"
        kms.baokms.io/revision: 69cab7372e2ccd70
        kms.baokms.io/seal-key: "2027"
        kms.baokms.io/seal-type: static
        kms.baokms.io/version: 2.7.2
        kubectl.kubernetes.io/default-container: openbao
      labels:
        app.kubernetes.io/managed-by: bao-kms-manager
        app.kubernetes.io/name: openbao
        kms.baokms.io/openbao: bao
        kms.baokms.io/role: voter
        kms.baokms.io/serving: "true"
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchExpressions:
              - key: kms.baokms.io/shares-node
                operator: DoesNotExist
              matchLabels:
                kms.baokms.io/openbao: bao
                kms.baokms.io/role: voter
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: true
      containers:
      - args:
        - openbao
        - server
        - --server-config=/openbao/config/config.hcl
        - --init-config=/openbao/initialize/$(POD_NAME).hcl
        command:
        - /openbao/launcher/bao-kms-manager
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        - name: BAO_RAFT_NODE_ID
          value: $(POD_NAME)
        - name: BAO_API_ADDR
          value: https://$(POD_NAME).bao-internal.keys.svc:8200
        - name: BAO_CLUSTER_ADDR
          value: https://$(POD_NAME).bao-internal.keys.svc:8201
        image: openbao/openbao:2.7.2
        lifecycle:
          preStop:
            sleep:
              seconds: 3
        livenessProbe:
          failureThreshold: 10
          httpGet:
            path: /v1/sys/health?standbyok=true&uninitcode=204&sealedcode=204
            port: 8200
            scheme: HTTPS
          periodSeconds: 30
          timeoutSeconds: 5
        name: openbao
        ports:
        - containerPort: 8200
          name: https
          protocol: TCP
        - containerPort: 8201
          name: raft
          protocol: TCP
        - containerPort: 8202
          name: metrics
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /v1/sys/health?standbyok=true
            port: 8200
            scheme: HTTPS
          periodSeconds: 5
          timeoutSeconds: 5
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /openbao/data
          name: data
        - mountPath: /tmp
          name: tmp
        - mountPath: /openbao/config
          name: config
          readOnly: true
        - mountPath: /openbao/tls
          name: tls
          readOnly: true
        - mountPath: /openbao/launcher
          name: launcher
          readOnly: true
        - mountPath: /openbao/initialize
          name: initialize
          readOnly: true
        - mountPath: /openbao/seal
          name: seal
          readOnly: true
      enableServiceLinks: false
      initContainers:
      - args:
        - openbao
        - prepare-server
        - /openbao/launcher
        image: bao-kms-manager:1
        name: prepare
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /openbao/launcher
          name: launcher
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 100
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: bao
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            kms.baokms.io/openbao: bao
            kms.baokms.io/role: voter
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: bao-config-ccc9007b44f72d47
        name: config
      - name: tls
        secret:
          defaultMode: 288
          secretName: bao-tls
      - emptyDir: {}
        name: tmp
      - emptyDir: {}
        name: launcher
      - configMap:
          name: bao-initialize
        name: initialize
      - name: seal
        secret:
          defaultMode: 288
          secretName: bao-seal
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - metadata:
      labels:
        app.kubernetes.io/managed-by: bao-kms-manager
        app.kubernetes.io/name: openbao
        kms.baokms.io/openbao: bao
        kms.baokms.io/role: voter
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 10Gi
    status: {}
status:
  availableReplicas: 0
  replicas: 0
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  annotations:
    kms.baokms.io/image: openbao/openbao:2.7.2
    kms.baokms.io/version: 2.7.2
  labels:
    app.kubernetes.io/managed-by: bao-kms-manager
    app.kubernetes.io/name: openbao
    kms.baokms.io/openbao: bao
  name: bao-read
  namespace: keys
spec:
  ordinals:
    start: 0
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 0
  selector:
    matchLabels:
      kms.baokms.io/openbao: bao
      kms.baokms.io/role: read-replica
  serviceName: bao-internal
  template:
    metadata:
      annotations:
        kms.baokms.io/image: openbao/openbao:2.7.2
        kms.baokms.io/previous-seal-key: "2026"
        kms.baokms.io/revision: 69cab7372e2ccd70
        kms.baokms.io/seal-key: "2027"
        kms.baokms.io/seal-type: static
        kms.baokms.io/version: 2.7.2
        kubectl.kubernetes.io/default-container: openbao
      labels:
        app.kubernetes.io/managed-by: bao-kms-manager
        app.kubernetes.io/name: openbao
        kms.baokms.io/openbao: bao
        kms.baokms.io/role: read-replica
        kms.baokms.io/serving: "true"
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  kms.baokms.io/openbao: bao
                  kms.baokms.io/role: read-replica
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: true
      containers:
      - args:
        - openbao
        - server
        - --server-config=/openbao/config/config.hcl
        command:
        - /openbao/launcher/bao-kms-manager
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        - name: BAO_RAFT_NODE_ID
          value: $(POD_NAME)
        - name: BAO_API_ADDR
          value: https://$(POD_NAME).bao-internal.keys.svc:8200
        - name: BAO_CLUSTER_ADDR
          value: https://$(POD_NAME).bao-internal.keys.svc:8201
        - name: BAO_RAFT_RETRY_JOIN_AS_NON_VOTER
          value: "true"
        image: openbao/openbao:2.7.2
        lifecycle:
          preStop:
            sleep:
              seconds: 3
        livenessProbe:
          failureThreshold: 10
          httpGet:
            path: /v1/sys/health?standbyok=true&uninitcode=204&sealedcode=204
            port: 8200
            scheme: HTTPS
          periodSeconds: 30
          timeoutSeconds: 5
        name: openbao
        ports:
        - containerPort: 8200
          name: https
          protocol: TCP
        - containerPort: 8201
          name: raft
          protocol: TCP
        - containerPort: 8202
          name: metrics
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /v1/sys/health?standbyok=true
            port: 8200
            scheme: HTTPS
          periodSeconds: 5
          timeoutSeconds: 5
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /openbao/data
          name: data
        - mountPath: /tmp
          name: tmp
        - mountPath: /openbao/config
          name: config
          readOnly: true
        - mountPath: /openbao/tls
          name: tls
          readOnly: true
        - mountPath: /openbao/launcher
          name: launcher
          readOnly: true
        - mountPath: /openbao/seal
          name: seal
          readOnly: true
      enableServiceLinks: false
      initContainers:
      - args:
        - openbao
        - prepare-server
        - /openbao/launcher
        image: bao-kms-manager:1
        name: prepare
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /openbao/launcher
          name: launcher
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 100
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: bao
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            kms.baokms.io/openbao: bao
            kms.baokms.io/role: read-replica
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: bao-config-ccc9007b44f72d47
        name: config
      - name: tls
        secret:
          defaultMode: 288
          secretName: bao-tls
      - emptyDir: {}
        name: tmp
      - emptyDir: {}
        name: launcher
      - name: seal
        secret:
          defaultMode: 288
          secretName: bao-seal
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - metadata:
      labels:
        app.kubernetes.io/managed-by: bao-kms-manager
        app.kubernetes.io/name: openbao
        kms.baokms.io/openbao: bao
        kms.baokms.io/role: read-replica
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 10Gi
    status: {}
status:
  availableReplicas: 0
  replicas: 0
