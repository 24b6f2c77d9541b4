# The installer timed out without naming the earlier provider, which was running without a socket.
automaticRewrite: false
expectedEvents: [migrate-key, lose-directory, "advised: start a provider"]
steps:
  - {action: install-all}
  - {action: migrate-key}
  - {action: lose-directory, node: 1, choice: 5}
  - {action: restart-api-server, node: 1}
