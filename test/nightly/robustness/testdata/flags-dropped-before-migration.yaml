# The installer restored the flags with a volume for the new key's marker, which it had not installed yet. The API
# server could then no longer start.
automaticRewrite: false
expectedEvents: [migrate-key, drop-flags]
steps:
  - {action: install-all}
  - {action: migrate-key}
  - {action: drop-flags, node: 1}
  - {action: install-all}
