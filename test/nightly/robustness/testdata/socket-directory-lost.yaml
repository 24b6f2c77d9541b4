# The API server still mounted the deleted directory of the sockets, and no command advised a restart.
automaticRewrite: false
expectedEvents: [lose-directory, "advised: mount a directory again"]
steps:
  - {action: install-all}
  - {action: lose-directory, node: 1, choice: 5}
