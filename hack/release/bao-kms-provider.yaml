# nfpm configuration of the provider's deb and rpm packages. package.go sets the variables.
name: bao-kms-provider
version: $VERSION
arch: $ARCH
section: admin
priority: optional
maintainer: baokms <noreply@baokms.io>
homepage: https://github.com/baokms/baokms
license: Apache-2.0
description: |
  Kubernetes KMS v2 provider for OpenBao Transit
  The provider runs on each control-plane node. kube-apiserver calls it to
  encrypt the keys that protect Secrets, using a key that never leaves OpenBao.
depends: [systemd]
contents:
  - {src: $TREE/bin/bao-kms-provider, dst: /usr/bin/bao-kms-provider, expand: true}
  - {src: ../../deploy/systemd/bao-kms-provider.service, dst: /usr/lib/systemd/system/bao-kms-provider.service}
  # Use the static pod's fixed UID and GID, so that the package supports both deployment modes.
  - {src: ../../deploy/sysusers.d/openbao-kms-static-pod.conf, dst: /usr/lib/sysusers.d/openbao-kms.conf}
  - {src: ../../deploy/tmpfiles.d/openbao-kms.conf, dst: /usr/lib/tmpfiles.d/openbao-kms.conf}
  - {src: $TREE/share/man/man1/*, dst: /usr/share/man/man1/, expand: true}
  - {src: $TREE/share/doc/bao-kms-provider/copyright, dst: /usr/share/doc/bao-kms-provider/copyright, expand: true}
  - {src: $TREE/share/bash-completion/completions/bao-kms-provider, dst: /usr/share/bash-completion/completions/bao-kms-provider, expand: true}
  - {src: $TREE/share/fish/vendor_completions.d/bao-kms-provider.fish, dst: /usr/share/fish/vendor_completions.d/bao-kms-provider.fish, expand: true}
  - {src: $TREE/share/zsh/site-functions/_bao-kms-provider, dst: /usr/share/zsh/vendor-completions/_bao-kms-provider, expand: true, packager: deb}
  - {src: $TREE/share/zsh/site-functions/_bao-kms-provider, dst: /usr/share/zsh/site-functions/_bao-kms-provider, expand: true, packager: rpm}
  - {src: lintian-overrides, dst: /usr/share/lintian/overrides/bao-kms-provider, packager: deb}
scripts:
  postinstall: scripts/postinstall.sh
  preremove: scripts/preremove.sh
  postremove: scripts/postremove.sh
rpm:
  # A fixed host name keeps the package reproducible.
  buildhost: localhost
