- name: Look whether the machine is a node already
  ansible.builtin.stat:
    path: /var/lib/dwd/identity/identity.json
  register: dwd_identity

- name: Work out where the node says that it has started
  ansible.builtin.set_fact:
    dwd_probe: >-
      http{{ 's' if 'admin_certificate' in dwd_more_settings else '' }}://{{ dwd_admin_address }}:7490/health/started

- name: Refuse to found a second cluster
  ansible.builtin.assert:
    that: dwd_members or groups[dwd_group] | length == ansible_play_hosts | length
    fail_msg: None of these hosts is a node, and others of the group were left out. Add one node to --limit.
    quiet: true
  run_once: true

- name: Install the packages and the settings
  ansible.builtin.import_tasks: install.yaml

- name: Found the cluster, or join it
  ansible.builtin.import_tasks: join.yaml

- name: Look whether the settings have changed under the daemon
  ansible.builtin.stat:
    path: "{{ dwd_restart_marker }}"
  register: dwd_restart

- name: Restart those nodes, one after another
  ansible.builtin.include_tasks: restart.yaml
  loop: "{{ ansible_play_hosts }}"
  loop_control:
    loop_var: dwd_node
  when: inventory_hostname == dwd_first and hostvars[dwd_node].dwd_restart.stat.exists
