# The installer timed out without naming the earlier provider, whose role had been deleted.
automaticRewrite: false
expectedEvents: [finish-migration, restore-old-disk, "advised: move an outdated file away"]
steps:
  - {action: install-all}
  - {action: migrate-key}
  - {action: install-all}
  - {action: finish-migration}
  - {action: restore-old-disk, node: 1}
