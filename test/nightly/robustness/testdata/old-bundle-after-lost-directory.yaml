# The refused bundle left its revoked credential, which later runs kept as a local edit.
automaticRewrite: false
expectedEvents: [remove-old-ca, lose-directory, "install (refused)"]
steps:
  - {action: install-all}
  - {action: replace-ca}
  - {action: install-all}
  - {action: remove-old-ca}
  - {action: lose-directory, node: 1, choice: 2}
  - {action: install, node: 1, slip: outdated}
