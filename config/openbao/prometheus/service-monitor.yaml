apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: bao-kms-openbao
  namespace: baokms-openbao
  labels:
    app.kubernetes.io/name: bao-kms-openbao
    app.kubernetes.io/part-of: baokms
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: bao-kms-openbao
  endpoints:
    - port: metrics
      scheme: https
      path: /metrics
      interval: 30s
      # See ../../prometheus/service-monitor.yaml for authentication and TLS alternatives.
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      tlsConfig:
        insecureSkipVerify: true
---
# Scrapes the pods of every OpenBaoCluster that sets spec.metrics.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: bao-kms-openbao-servers
  namespace: baokms-openbao
  labels:
    app.kubernetes.io/name: bao-kms-openbao
    app.kubernetes.io/part-of: baokms
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: openbao
      app.kubernetes.io/managed-by: bao-kms-manager
  endpoints:
    - port: metrics
      scheme: https
      path: /v1/sys/metrics
      params:
        format: [prometheus]
      interval: 30s
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_service_label_kms_baokms_io_openbao], targetLabel: openbao}
        - {action: replace, sourceLabels: [__meta_kubernetes_namespace], targetLabel: openbao_namespace}
      # Each cluster has its own CA. The request contains no credentials.
      tlsConfig:
        insecureSkipVerify: true
