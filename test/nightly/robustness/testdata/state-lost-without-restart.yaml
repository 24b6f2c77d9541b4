# No advice repaired a provider that kept running after the loss of its state directory.
automaticRewrite: false
expectedEvents: [lose-directory, no-restart]
steps:
  - {action: install-all}
  - {action: lose-directory, node: 1, choice: 1, slip: no-restart}
