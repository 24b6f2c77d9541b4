{{/*
Renders the objects in a manifest copied from config/, so that the chart and the kustomizations
share one source. The namespace baokms-system becomes the release namespace, and baokms-openbao
becomes openbao.namespace.
Takes a dict:
  root                the root context
  file                the manifest's path in the chart
  name                the component name, used in labels
  kinds               (optional) the kinds to render; defaults to all
  labels              (optional) additional labels for every object
  annotations         (optional) annotations for every object
  accountAnnotations  (optional) annotations for service accounts
*/}}
{{- define "baokms.renderManifest" -}}
{{- $context := . -}}
{{- $namespace := ternary .root.Values.openbao.namespace .root.Release.Namespace (hasPrefix "files/openbao" .file) -}}
{{- $text := regexReplaceAllLiteral "baokms-(system|openbao)" (include "baokms.applyNamePrefix" (list .root (.root.Files.Get .file))) $namespace -}}
{{- if not $text }}{{ fail (printf "the chart is missing %s; package it again from a complete checkout" .file) }}{{ end -}}
{{- range regexSplit "(?m)^---\\s*$" $text -1 -}}
{{- $object := fromYaml . -}}
{{- if hasKey $object "Error" }}{{ fail (printf "%s is not valid YAML: %s" $context.file $object.Error) }}{{ end -}}
{{- if and $object.kind (or (not $context.kinds) (has $object.kind $context.kinds)) -}}
{{- $labels := fromYaml (include "baokms.labels" $context) -}}
{{- $meta := $object.metadata -}}
{{- $_ := set $meta "labels" (mergeOverwrite (default dict $meta.labels) (default dict $context.labels) $labels) -}}
{{- if and $context.accountAnnotations (eq $object.kind "ServiceAccount") }}{{ $_ := set $meta "annotations" $context.accountAnnotations }}{{ end }}
{{- with $context.annotations }}{{ $_ := set $meta "annotations" (mergeOverwrite (default dict $meta.annotations) .) }}{{ end }}
---
{{ toYaml $object }}
{{- end }}
{{- end }}
{{- end }}
