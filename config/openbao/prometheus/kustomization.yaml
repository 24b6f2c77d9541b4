# ServiceMonitors for the controller and the OpenBao servers. Add them to an overlay of config/openbao,
# with labels that match the serviceMonitorSelector of your Prometheus. The Prometheus service account
# needs permission to get /metrics, which kube-prometheus grants by default.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - service-monitor.yaml
