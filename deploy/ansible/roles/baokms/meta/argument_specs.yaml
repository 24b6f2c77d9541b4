argument_specs:
  main:
    short_description: Encrypt the Secrets of a kubeadm control plane with OpenBao
    options:
      baokms_dist_dir:
        description: Absolute path of the directory with the archives and SHA256SUMS of one release.
        type: path
        required: true
      baokms_bundle_dir:
        description: Absolute path of the directory that C(kubectl baokms init) wrote.
        type: path
        required: true
      baokms_bundle:
        description: The host's bundle. Defaults to the file that is named after the inventory host.
        type: path
      baokms_prefix:
        description: The directory whose C(bin) receives the binaries. Use C(/opt) if C(/usr) is read-only.
        type: path
        default: /usr
        choices: [/usr, /usr/local, /opt]
      baokms_kubespray:
        description: Whether Kubespray manages the cluster with this inventory.
        type: bool
        default: false
      baokms_install_args:
        description: Additional arguments for the installer, such as C(--timeout=10m).
        type: list
        elements: str
        default: []
