# A long-lived configuration with dates as key names, anchors, wildcard groups and an old KMS provider.
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aescbc: {keys: [ # the first one encrypts
      {name: 2026-01-01, secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=},
      {name: 2025-01-01, secret: ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=}]}
  - &plain
    identity: {}
- resources: [configmaps]
  providers:
  - kms:
      apiVersion: v2
      name: other
      endpoint: unix:///run/other/v2.sock
  - *plain
- resources: [events]
  providers: [*plain]
- resources: ["*.apps"]
  providers:
  - kms: {name: oldest, endpoint: "unix:///run/other/v1.sock", cachesize: 100, timeout: 3s}
  - *plain
