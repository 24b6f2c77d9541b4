{{- $values := .Values.openbao }}
{{- if $values.enabled }}
{{- $context := dict "root" . "name" "bao-kms-openbao" }}
{{- /* OpenBao keeps running after an uninstall, so the objects that it needs are always kept. */}}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Delete=false,Prune=false" }}
{{- $base := list "openbao-base/token-review" "openbao-base/author-policy" "openbao-base/deletion-policy" }}
{{- if .Values.crds.install }}
{{- $base = append $base "crd/openbao/kms.baokms.io_openbaoclusters" }}
{{- end }}
{{- if and $values.createNamespace (ne $values.namespace .Release.Namespace) }}
{{- $base = append $base "openbao-base/namespace" }}
{{- end }}
{{- range $base }}
{{- include "baokms.renderManifest" (merge (dict "file" (printf "files/%s.yaml" .) "annotations" $keep) $context) }}
{{- end }}
{{- if $values.serviceMonitor.enabled }}
{{- include "baokms.renderManifest" (merge (dict "file" "files/openbao/prometheus/service-monitor.yaml" "labels" $values.serviceMonitor.labels) $context) }}
{{- end }}
{{- range list "role" "binding" "user-roles" "controller-policy" "service" }}
{{- include "baokms.renderManifest" (merge (dict "file" (printf "files/openbao/%s.yaml" .)) $context) }}
{{- end }}
{{- /* Apply the values to the Deployment from config/. */}}
{{- $deployment := fromYaml (include "baokms.renderManifest" (merge (dict "file" "files/openbao/deployment.yaml") $context)) }}
{{- $pod := $deployment.spec.template }}
{{- $container := first $pod.spec.containers }}
{{- $logs := list (printf "--log-format=%s" .Values.log.format) (printf "--log-level=%s" .Values.log.level) }}
{{- $_ := set $deployment.spec "replicas" $values.replicas }}
{{- $_ = set $pod.metadata "labels" $deployment.metadata.labels }}
{{- $_ = set $pod.spec "imagePullSecrets" .Values.imagePullSecrets }}
{{- $_ = set $pod.spec "nodeSelector" $values.nodeSelector }}
{{- $_ = set $pod.spec "tolerations" $values.tolerations }}
{{- $_ = set $container "image" (include "baokms.image" .) }}
{{- $_ = set $container "imagePullPolicy" .Values.image.pullPolicy }}
{{- $_ = set $container "args" (concat $container.args $logs $values.extraArgs) }}
{{- $_ = set $container "resources" $values.resources }}
---
{{ toYaml $deployment }}
{{- end }}
