# The installer added the old provider to the API server's file although it was stopped, or lacked its role.
automaticRewrite: false
expectedEvents: [finish-migration, "advised: start a provider", "advised: create the old role"]
steps:
  - {action: install-all}
  - {action: back-up-etcd}
  - {action: migrate-key}
  - {action: install-all}
  - {action: finish-migration}
  - {action: restore-etcd}
