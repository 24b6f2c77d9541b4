- name: Advance one host
  when:
    - inventory_hostname == baokms_turn[1]
    - baokms_turn[0] == 1 or not baokms_result.complete
    # Check mode does not copy the bundle, so the installer has nothing to compare.
    - not (ansible_check_mode and baokms_bundle_copy is changed)
  any_errors_fatal: true
  block:
    - name: Run the installer on {{ baokms_turn[1] }}, round {{ baokms_turn[0] }}
      ansible.builtin.command:
        argv: >-
          {{ [baokms_prefix ~ '/bin/bao-kms-manager', 'install', '/var/lib/baokms-bundle.tar', '--yes', '--output=json']
             + (['--dry-run'] if ansible_check_mode else [])
             + (['--ignore-owner'] if baokms_kubespray | bool else [])
             + baokms_install_args }}
      check_mode: false
      register: baokms_run
      changed_when: (baokms_run.stdout | default('{}', true) | from_json).changed | default(false)
      # After an interrupted run, a host that must wait for another continues in the next round.
      failed_when:
        - baokms_run.rc != 0
        - not (baokms_run.stdout | default('{}', true) | from_json).waitingFor | default([])

    - name: Record the result
      ansible.builtin.set_fact:
        baokms_result: "{{ baokms_run.stdout | from_json }}"
