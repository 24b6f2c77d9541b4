# A node that had not joined yet retained a trimmed version, and was advised to lower the minimum.
automaticRewrite: false
expectedEvents: [trim, "advised: retire on a lagging node"]
steps:
  - {action: install-all}
  - {action: admit-node}
  - {action: install}
  - {action: rotate}
  - {action: await-rotation}
  - {action: rewrite}
  - {action: raise-encryption-minimum}
  - {action: plan-retirement}
  - {action: apply-retirement, node: 1}
  - {action: apply-retirement, node: 2}
  - {action: apply-retirement, node: 3}
  - {action: raise-decryption-minimum}
  - {action: trim}
