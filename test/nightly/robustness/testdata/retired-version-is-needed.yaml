# The advised restore-versions command failed when root ran it.
automaticRewrite: false
expectedEvents: [retire-without-scan, "advised: restore versions"]
steps:
  - {action: install-all}
  - {action: rotate}
  - {action: await-rotation}
  - {action: raise-encryption-minimum}
  - {action: retire-without-scan, node: 1}
