# No guide described how to read a backup whose provider the newest bundle does not know.
automaticRewrite: false
expectedEvents: ["advised: add an old provider"]
steps:
  - {action: install-all}
  - {action: back-up-etcd}
  - {action: migrate-key}
  - {action: install-all}
  - {action: finish-migration, choice: 1}
  - {action: migrate-key}
  - {action: install-all}
  - {action: finish-migration, choice: 1}
  - {action: restore-etcd}
