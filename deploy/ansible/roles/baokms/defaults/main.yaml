# meta/argument_specs.yaml describes the variables.
baokms_bundle: "{{ baokms_bundle_dir }}/{{ inventory_hostname }}.tar"
baokms_prefix: /usr
baokms_kubespray: false
baokms_install_args: []
