# Without the provider's report, the installer reported completion on a node that had retired a needed version.
automaticRewrite: false
expectedEvents: [retire-without-scan, lose-directory, "advised: restore versions"]
steps:
  - {action: install-all}
  - {action: rotate}
  - {action: await-rotation}
  - {action: raise-encryption-minimum}
  - {action: retire-without-scan, node: 2}
  - {action: lose-directory, node: 2, choice: 6, slip: no-restart}
