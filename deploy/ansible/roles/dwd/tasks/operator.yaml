# The node authenticates with its own key, so the role stores no secret and still works if the first host is gone.
- name: Issue a certificate for the operator "ansible"
  ansible.builtin.command: >-
    {{ dwd_as_daemon }} dwd operator-issue ansible --role admin --out {{ dwd_operator_dir }} --config {{ dwd_config }}
  delegate_to: "{{ dwd_first }}"
  throttle: 1
  changed_when: false # only the tasks that use it change the cluster
