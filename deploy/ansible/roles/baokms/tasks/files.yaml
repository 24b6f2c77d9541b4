- name: Detect the architecture
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", platform]

- name: Compute the checksums of the archives
  vars:
    baokms_arch: "{{ {'x86_64': 'amd64', 'aarch64': 'arm64'}[ansible_facts.architecture] }}"
    baokms_pattern: "{{ baokms_dist_dir }}/{{ item }}-v*-linux-{{ baokms_arch }}.tar.gz"
    baokms_matches: "{{ query('ansible.builtin.fileglob', baokms_pattern) }}"
    ansible_become: false # An inventory's variable would override the become keyword.
  ansible.builtin.stat:
    path: >-
      {{ baokms_matches[0] if baokms_matches | length == 1
         else undef('exactly one file must match ' ~ baokms_pattern) }}
    checksum_algorithm: sha256
    follow: true
  delegate_to: localhost
  loop: [bao-kms-provider, bao-kms-manager]
  register: baokms_archives

- name: Verify the checksums
  vars:
    baokms_sums: "{{ lookup('ansible.builtin.file', baokms_dist_dir ~ '/SHA256SUMS').splitlines() }}"
  ansible.builtin.assert:
    that: (item.stat.checksum ~ '  ' ~ item.stat.path | basename) in baokms_sums
    fail_msg: "{{ item.stat.path }} does not match SHA256SUMS; download the release again."
    quiet: true
  loop: "{{ baokms_archives.results }}"
  loop_control:
    label: "{{ item.item }}"

- name: Install the binaries
  ansible.builtin.unarchive:
    src: "{{ item }}"
    dest: "{{ baokms_prefix }}"
  loop: "{{ baokms_archives.results | map(attribute='stat.path') }}"

- name: Copy the bundle
  ansible.builtin.copy:
    src: "{{ baokms_bundle }}"
    dest: /var/lib/baokms-bundle.tar
    owner: root
    mode: "0600"
  diff: false # The bundle contains a private key.
  register: baokms_bundle_copy
