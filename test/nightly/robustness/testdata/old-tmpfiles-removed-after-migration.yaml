# Only the first provider's files defined the shared directories. Without them, the installer reported completion
# on a node that could not boot, and a new node needed a manual copy.
automaticRewrite: false
expectedEvents: [finish-migration, remove-old-tmpfiles, admit-node, install]
steps:
  - {action: install-all}
  - {action: migrate-key}
  - {action: install-all}
  - {action: finish-migration}
  - {action: remove-old-tmpfiles, node: 1}
  - {action: admit-node}
  - {action: install}
