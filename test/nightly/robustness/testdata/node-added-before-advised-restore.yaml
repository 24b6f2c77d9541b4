# The advice to restore OpenBao did not say that a node from after the snapshot could then no longer log in.
automaticRewrite: false
expectedEvents: [restore-old-openbao, join-node, "advised: restore OpenBao"]
steps:
  - {action: install-all}
  - {action: rotate}
  - {action: await-rotation}
  - {action: restore-old-openbao}
  - {action: admit-node}
  - {action: install}
  - {action: join-node}
