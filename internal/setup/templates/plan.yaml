# Apply this plan after you install the optional manager, which then tracks every key rotation.
apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: {{quote .Name}}
  annotations:
    kms.baokms.io/transit-key: {{quote .TransitKey}}
{{- with .Namespace}}
    kms.baokms.io/openbao-namespace: {{quote .}}
{{- end}}
spec:
  providerName: {{quote .ProviderName}}
{{- if .HasWildcard}}
  # The EncryptionConfiguration has a wildcard, but a plan must name each resource. To rewrite
  # objects after a rotation, list all encrypted resources:
  # rewrite: {resources: [secrets]}
{{- else}}
  rewrite:
    resources:
{{- range .Resources}}
      - {{quote .}}
{{- end}}
{{- end}}
