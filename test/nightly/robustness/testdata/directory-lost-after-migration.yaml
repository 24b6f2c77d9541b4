# The installer did not replace the marker of the first key, without which the API server cannot restart. An API
# server that kept running still mounted the deleted directory, and status advised against restarting it.
automaticRewrite: false
expectedEvents: [finish-migration, lose-directory, "advised: mount a directory again"]
steps:
  - {action: install-all}
  - {action: migrate-key}
  - {action: install-all}
  - {action: finish-migration}
  - {action: lose-directory, node: 1, choice: 3}
  - {action: lose-directory, node: 2, choice: 3}
  - {action: restart-api-server, node: 2}
