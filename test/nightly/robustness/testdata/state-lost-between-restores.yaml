# A node adopted a trimmed version from an old snapshot, and failed when the newest snapshot was restored.
automaticRewrite: false
expectedEvents: [trim, restore-old-openbao, reset-provider, "advised: restore OpenBao"]
steps:
  - {action: install-all}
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
  - {action: rotate}
  - {action: await-rotation}
  - {action: restore-old-openbao}
  - {action: reset-provider, node: 2}
