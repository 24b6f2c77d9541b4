- name: Detect the architecture
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", platform]

- name: Install the binaries
  vars:
    baokms_arch: "{{ {'x86_64': 'amd64', 'aarch64': 'arm64'}[ansible_facts.architecture] }}"
    baokms_pattern: "{{ baokms_dist_dir }}/{{ item }}-v*-linux-{{ baokms_arch }}.tar.gz"
    baokms_archives: "{{ query('ansible.builtin.fileglob', baokms_pattern) }}"
  ansible.builtin.unarchive:
    src: >-
      {{ baokms_archives[0] if baokms_archives | length == 1
         else undef('exactly one file must match ' ~ baokms_pattern) }}
    dest: /
  loop: [bao-kms-provider, bao-kms-manager]

- name: Copy the bundle
  ansible.builtin.copy:
    src: "{{ baokms_bundle }}"
    dest: /var/lib/baokms-bundle.tar
    owner: root
    mode: "0600"
  diff: false # The bundle contains a private key.
  register: baokms_bundle_copy
