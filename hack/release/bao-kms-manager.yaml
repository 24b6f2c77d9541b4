# nfpm configuration of the client's deb and rpm packages. package.go sets the variables.
name: bao-kms-manager
version: $VERSION
arch: $ARCH
section: admin
priority: optional
maintainer: baokms <noreply@baokms.io>
homepage: https://github.com/baokms/baokms
license: Apache-2.0
description: |
  kubectl plugin for the Kubernetes KMS v2 provider for OpenBao
  "kubectl baokms" installs the provider on a control-plane node, checks the
  encryption of a cluster and retires old key versions.
contents:
  - {src: $TREE/bin/bao-kms-manager, dst: /usr/bin/bao-kms-manager, expand: true}
  - {src: bao-kms-manager, dst: /usr/bin/kubectl-baokms, type: symlink}
  - {src: $TREE/share/man/man1/*, dst: /usr/share/man/man1/, expand: true}
  - {src: $TREE/share/doc/bao-kms-manager/copyright, dst: /usr/share/doc/bao-kms-manager/copyright, expand: true}
  - {src: $TREE/share/bash-completion/completions/bao-kms-manager, dst: /usr/share/bash-completion/completions/bao-kms-manager, expand: true}
  - {src: $TREE/share/fish/vendor_completions.d/bao-kms-manager.fish, dst: /usr/share/fish/vendor_completions.d/bao-kms-manager.fish, expand: true}
  - {src: $TREE/share/zsh/site-functions/_bao-kms-manager, dst: /usr/share/zsh/vendor-completions/_bao-kms-manager, expand: true, packager: deb}
  - {src: $TREE/share/zsh/site-functions/_bao-kms-manager, dst: /usr/share/zsh/site-functions/_bao-kms-manager, expand: true, packager: rpm}
  - {src: lintian-overrides, dst: /usr/share/lintian/overrides/bao-kms-manager, packager: deb}
scripts:
  postinstall: scripts/manager-postinstall.sh
rpm:
  # A fixed host name keeps the package reproducible.
  buildhost: localhost
