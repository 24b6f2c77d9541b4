- name: Enable encryption
  # A failure on one host must stop the play before another API server restarts.
  any_errors_fatal: true
  block:
    - name: Verify that a Kubespray upgrade will keep encryption enabled
      when: baokms_kubespray | bool
      vars:
        baokms_flags: "{{ kube_kubeadm_apiserver_extra_args | default({}) }}"
        baokms_mounts: "{{ apiserver_extra_volumes | default([]) | items2dict('mountPath', 'hostPath') }}"
      ansible.builtin.assert:
        that:
          - not (kube_encrypt_secret_data | default(false) | bool)
          - baokms_flags.get('encryption-provider-config') == '/etc/kubernetes/openbao-kms/encryption-config.yaml'
          - baokms_flags.get('encryption-provider-config-automatic-reload', false) | bool
          - baokms_mounts.get('/etc/kubernetes/openbao-kms') == '/etc/kubernetes/openbao-kms'
          - baokms_mounts.get('/run/openbao-kms') == '/run/openbao-kms'
        fail_msg: The inventory lacks or overrides an API server setting; merge kubespray-vars.yaml into it.
        quiet: true

    - name: Copy the files
      ansible.builtin.import_tasks: files.yaml

    # The installer advances a host as far as the other hosts allow, by at least one stage per round.
    # Unlike throttle or --wait, this loop also restarts the providers one at a time, and skips the
    # remaining hosts after a failure.
    - name: Run the installer in three rounds, one host at a time
      ansible.builtin.include_tasks: install.yaml
      loop: "{{ ([1] if ansible_check_mode else [1, 2, 3]) | product(ansible_play_hosts) }}"
      loop_control:
        loop_var: baokms_turn

    - name: Verify that the installation is complete
      when: not ansible_check_mode
      ansible.builtin.assert:
        that: baokms_result.complete
        success_msg: "{{ baokms_result.next | default('The installation is complete.') }}"
        fail_msg: "{{ baokms_result.next | default('') }} Run the playbook on all control-plane nodes."
