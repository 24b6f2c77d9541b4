# The advised restore-versions command failed when root ran it. On the first node, evidence called the objects
# decryptable although another node had retired their version.
automaticRewrite: false
expectedEvents: [retire-without-scan, "advised: restore versions"]
steps:
  - {action: install-all}
  - {action: rotate}
  - {action: await-rotation}
  - {action: raise-encryption-minimum}
  - {action: retire-without-scan, node: 2}
