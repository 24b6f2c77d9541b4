automaticRewrite: false
steps:
  - {action: install-all}
  - {action: install, node: 2, fault: kill-provider, faultNode: 2}
  - {action: restore-etcd}
