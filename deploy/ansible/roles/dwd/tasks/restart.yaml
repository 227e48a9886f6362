- name: Get a certificate for dwctl
  ansible.builtin.import_tasks: operator.yaml

- name: Wait until it is safe to restart {{ dwd_node }}
  ansible.builtin.command: "{{ dwd_as_daemon }} dwctl wait cluster=healthy heal=done --context {{ dwd_operator_dir }}"
  changed_when: false

- name: Restart {{ dwd_node }}
  ansible.builtin.systemd:
    name: dwd
    state: restarted
  delegate_to: "{{ dwd_node }}"

- name: Wait for the startup of {{ dwd_node }}
  ansible.builtin.uri:
    url: "{{ hostvars[dwd_node].dwd_probe }}"
    validate_certs: false
  delegate_to: "{{ dwd_node }}"
  register: dwd_back
  until: dwd_back.status == 200
  retries: 150
  delay: 2

- name: Remove the restart marker from {{ dwd_node }}
  ansible.builtin.file:
    path: "{{ dwd_restart_marker }}"
    state: absent
  delegate_to: "{{ dwd_node }}"
