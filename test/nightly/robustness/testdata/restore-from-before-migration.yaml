# The installer added the old provider to the API server's file although it was stopped.
automaticRewrite: false
steps:
  - {action: install-all}
  - {action: back-up-etcd}
  - {action: migrate-key}
  - {action: install-all}
  - {action: finish-migration}
  - {action: restore-etcd}
