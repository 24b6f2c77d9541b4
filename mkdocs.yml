# The documentation site. Run `make docs` to build it, or `make docs-serve` to preview it.
site_name: baokms
site_description: Kubernetes encryption at rest with OpenBao
repo_url: https://github.com/baokms/baokms
edit_uri: edit/main/docs/
site_dir: bin/site
exclude_docs: "*.go"
hooks: [hack/docs/hooks.py, hack/docs/offline.py]
extra_css: [assets/site.css]

strict: true
validation:
  absolute_links: warn
  anchors: warn
  omitted_files: warn
  unrecognized_links: warn

theme:
  name: material
  font: false
  icon:
    logo: material/shield-key
  features:
    - content.action.edit
    - content.code.copy
    - navigation.footer
    - navigation.prune
    - navigation.tabs
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/weather-sunny, name: Switch to light mode}

# These extensions reproduce GitHub's list numbering, diagrams and heading anchors.
markdown_extensions:
  - attr_list
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

nav:
  - Get started:
      - Overview: README.md
      - quick-start.md
      - support.md
      - Comparison: compare.md
  - Concepts:
      - concepts/architecture.md
      - concepts/key-lifecycle.md
      - threat-model.md
  - Install:
      - kubeadm: install/kubeadm.md
      - Ansible and Kubespray: install/ansible.md
      - Cluster API: install/cluster-api.md
      - k3s and RKE2: install/k3s.md
      - Talos: install/talos.md
      - hosted.md
      - install/manual.md
      - install/init.md
      - OpenTofu and Terraform: install/opentofu.md
      - install/migrate.md
      - vault.md
      - release.md
  - Operate:
      - Monitor, rotate and upgrade: operate.md
      - Use the manager: manager.md
      - status.md
      - verify-encryption.md
      - rewrite.md
      - retire.md
      - migrate-key.md
      - install/maintain.md
      - install/credentials.md
      - install/tpm.md
  - Run OpenBao:
      - Overview: openbao.md
      - openbao/install.md
      - openbao/expose.md
      - openbao/backup.md
      - openbao/restore-drills.md
      - openbao/production.md
      - openbao/scale.md
      - openbao/upgrade.md
      - openbao/tls.md
      - openbao/seal.md
      - openbao/recovery-keys.md
      - openbao/restore.md
      - openbao/recover-quorum.md
  - Troubleshoot:
      - Provider and API server: troubleshoot.md
      - OpenBaoCluster: openbao/troubleshoot.md
      - Lost key version: lost-key-version.md
      - runbooks/README.md
      - Provider alerts:
          - AADErrors: runbooks/OpenBaoKMSAADErrors.md
          - Absent: runbooks/OpenBaoKMSAbsent.md
          - CredentialExpiring: runbooks/OpenBaoKMSCredentialExpiring.md
          - CredentialTTLLow: runbooks/OpenBaoKMSCredentialTTLLow.md
          - Down: runbooks/OpenBaoKMSDown.md
          - EndpointQuarantined: runbooks/OpenBaoKMSEndpointQuarantined.md
          - KeyIDHashDiffers: runbooks/OpenBaoKMSKeyIDHashDiffers.md
          - KeyIdentityDiffers: runbooks/OpenBaoKMSKeyIdentityDiffers.md
          - KeyRotationOverdue: runbooks/OpenBaoKMSKeyRotationOverdue.md
          - LoginFailing: runbooks/OpenBaoKMSLoginFailing.md
          - NotReady: runbooks/OpenBaoKMSNotReady.md
          - OpenBaoSlow: runbooks/OpenBaoKMSOpenBaoSlow.md
          - Panic: runbooks/OpenBaoKMSPanic.md
          - PersistenceDegraded: runbooks/OpenBaoKMSPersistenceDegraded.md
          - PlaintextWrites: runbooks/OpenBaoKMSPlaintextWrites.md
          - ProviderUnused: runbooks/OpenBaoKMSProviderUnused.md
          - RequestsFailing: runbooks/OpenBaoKMSRequestsFailing.md
          - RequestsSlow: runbooks/OpenBaoKMSRequestsSlow.md
          - RestartLoop: runbooks/OpenBaoKMSRestartLoop.md
          - RotationStuckPending: runbooks/OpenBaoKMSRotationStuckPending.md
          - SocketFailing: runbooks/OpenBaoKMSSocketFailing.md
          - StatusCacheStale: runbooks/OpenBaoKMSStatusCacheStale.md
          - TokenRejected: runbooks/OpenBaoKMSTokenRejected.md
          - TokenTTLLow: runbooks/OpenBaoKMSTokenTTLLow.md
          - UnknownKeyIDs: runbooks/OpenBaoKMSUnknownKeyIDs.md
      - Manager alerts:
          - ManagerAbsent: runbooks/OpenBaoKMSManagerAbsent.md
          - ManagerErrors: runbooks/OpenBaoKMSManagerErrors.md
          - NodeReportMissing: runbooks/OpenBaoKMSNodeReportMissing.md
          - NodeReportStale: runbooks/OpenBaoKMSNodeReportStale.md
          - PlanSlow: runbooks/OpenBaoKMSPlanSlow.md
          - PlanStalled: runbooks/OpenBaoKMSPlanStalled.md
          - PlanStatusStale: runbooks/OpenBaoKMSPlanStatusStale.md
          - PlanWaitingForOperator: runbooks/OpenBaoKMSPlanWaitingForOperator.md
      - OpenBaoCluster alerts:
          - CAExpiring: runbooks/OpenBaoCAExpiring.md
          - CARotationPending: runbooks/OpenBaoCARotationPending.md
          - ControllerAbsent: runbooks/OpenBaoControllerAbsent.md
          - Degraded: runbooks/OpenBaoDegraded.md
          - KeyMissing: runbooks/OpenBaoKeyMissing.md
          - KeyNotBackedUp: runbooks/OpenBaoKeyNotBackedUp.md
          - NoLeader: runbooks/OpenBaoNoLeader.md
          - QuorumAtRisk: runbooks/OpenBaoQuorumAtRisk.md
          - RestoreNotVerified: runbooks/OpenBaoRestoreNotVerified.md
          - SnapshotStale: runbooks/OpenBaoSnapshotStale.md
  - Reference:
      - Provider configuration: configuration.md
      - reference/init.md
      - reference/provider.md
      - reference/manager.md
      - Custom resources: reference/api.md
      - reference/chart.md
  - Contribute:
      - develop.md
      - Design:
          - Contents: design/README.md
          - design/overview.md
          - design/identity.md
          - design/registry.md
          - design/kms-service.md
          - design/openbao.md
          - design/specification.md
          - design/config-and-cli.md
          - design/init.md
          - design/install.md
          - design/observability.md
          - design/health.md
          - design/manager.md
          - design/evidence.md
          - design/openbao-cluster.md
          - design/openbao-backups.md
          - design/openbao-seal.md
          - design/release.md
          - design/testing.md
          - design/robustness.md
          - design/style.md
