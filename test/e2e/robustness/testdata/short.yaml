automaticRewrite: false
expectedEvents: [install-all, kill-provider, restore-etcd, "advised: allow identity"]
steps:
  - {action: install-all}
  - {action: install, node: 2, fault: kill-provider, faultNode: 2}
  - {action: restore-etcd}
