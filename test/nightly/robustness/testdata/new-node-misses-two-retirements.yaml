# No advice could repair a node whose active version had been trimmed.
automaticRewrite: false
expectedEvents: [trim, "advised: copy the state of a peer"]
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
  - {action: join-node}
