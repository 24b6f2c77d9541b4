# OpenBao rejected the advised min_decryption_version, because the restore had also lowered min_encryption_version.
automaticRewrite: false
expectedEvents: [raise-decryption-minimum, trim, "advised: the plan's RaiseMinDecryptionVersion"]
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
  - {action: rewrite}
  - {action: raise-encryption-minimum}
  - {action: plan-retirement}
  - {action: apply-retirement, node: 1}
  - {action: apply-retirement, node: 2}
  - {action: apply-retirement, node: 3}
  - {action: raise-decryption-minimum}
  - {action: restore-openbao}
