# Installs dwd on the hosts of the group `dwd`, and forms one cluster. See docs/install.md#install-with-ansible.
- name: Set up a dwd cluster
  hosts: dwd
  become: true
  any_errors_fatal: true
  roles:
    - dwd
