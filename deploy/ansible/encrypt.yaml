# Encrypts a kubeadm control plane. See docs/install/ansible.md.
- name: Encrypt Kubernetes Secrets with OpenBao
  hosts: kube_control_plane
  become: true
  gather_facts: false
  roles:
    - baokms
