- name: Check whether the machine is already a node
  ansible.builtin.stat:
    path: /var/lib/dwd/identity/identity.json
  register: dwd_identity

- name: Set the URL of the startup probe
  ansible.builtin.set_fact:
    dwd_probe: >-
      http{{ 's' if 'admin_certificate' in dwd_more_settings else '' }}://{{ dwd_admin_address }}:7490/health/started

- name: Refuse to create a second cluster
  ansible.builtin.assert:
    that: dwd_members or groups[dwd_group] | length == ansible_play_hosts | length
    fail_msg: None of these hosts is a node, and other hosts of the group are excluded. Add an existing node to --limit.
    quiet: true
  run_once: true

- name: Install the packages and the settings
  ansible.builtin.import_tasks: install.yaml

- name: Create or join the cluster
  ansible.builtin.import_tasks: join.yaml

- name: Check whether the node needs a restart for changed settings
  ansible.builtin.stat:
    path: "{{ dwd_restart_marker }}"
  register: dwd_restart

- name: Restart the marked nodes one at a time
  ansible.builtin.include_tasks: restart.yaml
  loop: "{{ ansible_play_hosts }}"
  loop_control:
    loop_var: dwd_node
  when: inventory_hostname == dwd_first and hostvars[dwd_node].dwd_restart.stat.exists

- name: Apply the cluster file
  ansible.builtin.import_tasks: apply.yaml
  when: dwd_apply_file | length > 0 and inventory_hostname == dwd_first and not ansible_check_mode
