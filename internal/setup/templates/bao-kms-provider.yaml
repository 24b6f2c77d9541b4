{{- if ne .For "talos" -}}
# bao-kms-provider runs as a static pod because the API server cannot start without it. Install this
# file in the kubelet's static pod directory on every control-plane node.
{{end -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{.Instance.Name}}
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
{{- if eq .For "talos"}}
    # Talos creates the files and the socket directory as root. The container runs as their owner,
    # with all capabilities dropped.
    runAsUser: 0
    runAsGroup: 0
{{- else}}
    # This user must own the state directory on the node. Otherwise, the provider rejects the state
    # and fails to start.
    runAsNonRoot: true
    runAsUser: {{.UserID}}
    runAsGroup: {{.GroupID}}
{{- end}}
{{- if or .ReportSocket (not .UsesPrimaryGroup)}}
    # The groups that own the sockets.
    supplementalGroups: [{{if not .UsesPrimaryGroup}}{{.SocketGroup}}{{if .ReportSocket}}, {{end}}{{end}}{{if .ReportSocket}}10002{{end}}]
{{- end}}
    seccompProfile:
      type: RuntimeDefault
  containers:
  - name: bao-kms-provider
    # Preload the image, because the registry may be unreachable when the node starts.
    image: {{quote .Image}}
    imagePullPolicy: IfNotPresent
    args: [serve]
{{- if .KeyMigration}}
    # Unlike a flag, the variable also applies to commands that are run with kubectl exec.
    env:
    - {name: BAO_KMS_PROVIDER_CONFIG, value: {{quote .Instance.ConfigPath}}}
{{- end}}
{{- if .Probe}}
    # There is no liveness probe. The kubelet already restarts a process that exits, and a probe
    # would let another process get the provider killed by occupying or flooding the port. The
    # readiness probe only affects the reported pod status.
    readinessProbe:
      httpGet:
        host: {{quote .Probe.Host}}
        port: {{.Probe.Port}}
        path: /ready
{{- end}}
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
{{- range $i, $dir := .ReadDirs}}
    - {name: read-{{$i}}, mountPath: {{quote $dir}}, readOnly: true}
{{- end}}
{{- if ne .For "talos"}}
    - {name: state, mountPath: "{{.Instance.StateDir}}"}
{{- end}}
    - {name: socket, mountPath: "/run/openbao-kms"}
{{- if .ReportSocket}}
    - {name: report, mountPath: "/run/openbao-kms-report"}
{{- end}}
  volumes:
{{- $type := ", type: Directory"}}
{{- if eq .For "talos"}}{{$type = ""}}
  # The type is omitted because the kubelet would check the paths inside its own container. Missing
  # directories are created and owned by root.
{{- else}}
  # DirectoryOrCreate would create root-owned directories that the provider cannot use. tmpfiles.d
  # creates them with the correct owner.
{{- end}}
{{- range $i, $dir := .ReadDirs}}
  - name: read-{{$i}}
    hostPath: {path: {{quote $dir}}{{$type}}}
{{- end}}
{{- if ne .For "talos"}}
  - name: state
    hostPath: {path: "{{.Instance.StateDir}}", type: Directory}
{{- end}}
  - name: socket
    hostPath: {path: "/run/openbao-kms"{{$type}}}
{{- if .ReportSocket}}
  - name: report
    hostPath: {path: "/run/openbao-kms-report"{{$type}}}
{{- end}}
