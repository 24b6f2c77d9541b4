version: 2
updates:
  # All modules are updated in one pull request because they must agree on shared dependencies.
  - package-ecosystem: gomod
    directories:
      - /
      - /hack/release
      - /hack/servers/kine
      - /hack/servers/kube-router
      - /hack/servers/kubernetes
      - /hack/servers/seal-plugin
      - /test/packaging
    schedule:
      interval: weekly
    groups:
      go:
        patterns: ["*"]
    ignore:
      # Kubernetes is upgraded manually, together with the replace directives and the version
      # constant in hack/servers.
      - dependency-name: "k8s.io/*"
        update-types: [version-update:semver-minor, version-update:semver-patch]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ["*"]
