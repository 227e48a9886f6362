- name: Start the service
  ansible.builtin.systemd:
    name: dwd
    state: started
    enabled: true
    daemon_reload: true
  register: dwd_service

# The request goes to this machine, whose certificate may be for another name.
- name: Wait until the daemon has started
  ansible.builtin.uri:
    url: "{{ dwd_probe }}"
    validate_certs: false
  register: dwd_started
  until: dwd_started.status == 200
  retries: 150
  delay: 2
  # A node whose settings have changed may listen on another address until it is restarted.
  when: not dwd_identity.stat.exists or dwd_service is changed
