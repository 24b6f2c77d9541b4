{{/*
Replaces the "bao-kms" prefix of every object name in a string with fullnameOverride. Takes a list
of the root context and the string. Names match config/ and do not include the release name,
because admission policies, bindings and documented commands refer to them.
*/}}
{{- define "baokms.applyNamePrefix" -}}
{{- $prefix := (index . 0).Values.fullnameOverride | default "bao-kms" -}}
{{- $renamed := regexReplaceAll "bao-kms-(manager|node-reporter|remote-reporters|openbao|viewer|editor|approver|approval)\\b" (index . 1) (printf "%s-${1}" $prefix) -}}
{{- /* The NetworkPolicy of an OpenBaoCluster admits the controller by this label. */ -}}
{{- replace (printf "app.kubernetes.io/name: %s-openbao" $prefix) "app.kubernetes.io/name: bao-kms-openbao" $renamed }}
{{- end }}

{{/* Selector labels. Takes a dict with root and the component name. */}}
{{- define "baokms.selector" -}}
app.kubernetes.io/name: {{ .name }}
app.kubernetes.io/instance: {{ .root.Release.Name }}
{{- end }}

{{/* Labels for every object. Takes root and name. Chart labels override commonLabels. */}}
{{- define "baokms.labels" -}}
{{- merge (fromYaml (include "baokms.chartLabels" .)) .root.Values.commonLabels | toYaml }}
{{- end }}
{{- define "baokms.chartLabels" -}}
{{ include "baokms.selector" . }}
app.kubernetes.io/part-of: baokms
app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .root.Chart.Name (.root.Chart.Version | replace "+" "_") }}
{{- end }}

{{/* The image with its tag, its digest, or both. */}}
{{- define "baokms.image" -}}
{{- $image := .Values.image -}}
{{- $tag := $image.tag -}}
{{- if not (or $tag $image.digest) }}{{ $tag = .Chart.AppVersion }}{{ end -}}
{{ $image.repository }}
{{- with $tag }}:{{ . }}{{ end }}
{{- with $image.digest }}@{{ . }}{{ end }}
{{- end }}

{{/* The directory of the report socket on the node and in the pod. */}}
{{- define "baokms.socketDirectory" -}}
{{ dir .Values.reporter.reportSocket }}
{{- end }}

{{/*
These templates return "true" if the component uses the local cluster and so needs RBAC objects.
*/}}
{{- define "baokms.managesThisCluster" -}}
{{- if and .Values.manager.enabled (not .Values.manager.kubeconfig.secretName) }}true{{ end }}
{{- end }}
{{- define "baokms.reportsToThisCluster" -}}
{{- if and .Values.reporter.enabled (not .Values.reporter.kubeconfig.secretName) }}true{{ end }}
{{- end }}
