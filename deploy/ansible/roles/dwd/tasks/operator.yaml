# A node proves itself with its own key, so the role keeps no secret and works after the first host is gone.
- name: Issue the operator "ansible"
  ansible.builtin.command: >-
    {{ dwd_as_daemon }} dwd operator-issue ansible --role admin --out {{ dwd_operator_dir }} --config {{ dwd_config }}
  delegate_to: "{{ dwd_first }}"
  throttle: 1
  changed_when: true
