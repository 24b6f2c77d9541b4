# The plan advises only a rewrite of Secrets. The refusal of `retire` must name the other resource.
automaticRewrite: false
expectedEvents: [retire-without-scan, "advised: restore versions", "advised: rewrite before a retirement"]
steps:
  - {action: install-all}
  - {action: add-resource}
  - {action: install-all}
  # No object needs the skipped version, so it stays retired without an approval.
  - {action: rotate, slip: repeated}
  - {action: await-rotation}
  - {action: raise-encryption-minimum}
  - {action: retire-without-scan}
