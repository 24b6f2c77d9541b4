# No advice led to a login after a restore of OpenBao had removed the new CA and the new node from the role.
automaticRewrite: false
expectedEvents: [join-node, "advised: replace the CA"]
steps:
  - {action: install-all}
  - {action: replace-ca}
  - {action: install-all}
  - {action: admit-node}
  - {action: install}
  - {action: join-node}
  - {action: restore-openbao}
