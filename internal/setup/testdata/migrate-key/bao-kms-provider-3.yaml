# bao-kms-provider runs as a static pod because the API server cannot start without it. Install this
# file in the kubelet's static pod directory on every control-plane node.
apiVersion: v1
kind: Pod
metadata:
  name: bao-kms-provider-3
  namespace: kube-system
  labels:
    app.kubernetes.io/name: bao-kms-provider
    app.kubernetes.io/component: kms
spec:
  # Avoid the cluster network and cluster DNS, which depend on the API server.
  hostNetwork: true
  dnsPolicy: Default
  # Set both fields. The kubelet cannot resolve the class of a static pod, and during node shutdown
  # it would stop a pod with priority 0 before the API server.
  priorityClassName: system-node-critical
  priority: 2000001000
  restartPolicy: Always
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: 20
  securityContext:
    # This user must own the state directory on the node. Otherwise, the provider rejects the state
    # and fails to start.
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    seccompProfile:
      type: RuntimeDefault
  containers:
  - name: bao-kms-provider
    # Preload the image, because the registry may be unreachable when the node starts.
    image: "registry.example.net/bao-kms-provider:v1.2.3"
    imagePullPolicy: IfNotPresent
    args: [serve]
    # Unlike a flag, the variable also applies to commands that are run with kubectl exec.
    env:
    - {name: BAO_KMS_PROVIDER_CONFIG, value: "/etc/openbao-kms-3/config.yaml"}
    # There is no liveness probe. The kubelet already restarts a process that exits, and a probe
    # would let another process get the provider killed by occupying or flooding the port. The
    # readiness probe only affects the reported pod status.
    readinessProbe:
      httpGet:
        host: "127.0.0.1"
        port: 8102
        path: /ready
    # No limits are set, because CPU throttling or an OOM kill would also disrupt the API server.
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
    securityContext:
      allowPrivilegeEscalation: false
      privileged: false
      readOnlyRootFilesystem: true
      capabilities:
        drop: [ALL]
    volumeMounts:
    # Mount directories instead of files, because credential renewal replaces the files.
    - {name: read-0, mountPath: "/etc/openbao-kms-3", readOnly: true}
    - {name: state, mountPath: "/var/lib/openbao-kms/state-3"}
    - {name: socket, mountPath: "/run/openbao-kms"}
  volumes:
  # DirectoryOrCreate would create root-owned directories that the provider cannot use. tmpfiles.d
  # creates them with the correct owner.
  - name: read-0
    hostPath: {path: "/etc/openbao-kms-3", type: Directory}
  - name: state
    hostPath: {path: "/var/lib/openbao-kms/state-3", type: Directory}
  - name: socket
    hostPath: {path: "/run/openbao-kms", type: Directory}
