# Talos machine configuration patch for every control-plane node. bao-kms-provider runs as a static
# pod because the API server cannot start without it.
apiVersion: v1alpha1
kind: KubeStaticPodConfig
name: {{.Instance.Name}}
pod:
  {{indent 2 .Pod}}
