dwd_config: /etc/dwd/dwd.toml
dwd_operator_dir: /var/lib/dwd/ansible
# Unlike a handler, a marker file survives an interrupted run.
dwd_restart_marker: /etc/dwd/restart-needed
dwd_user: dwd
# Neither sudo nor ACLs are needed to act as the daemon's user.
dwd_as_daemon: runuser -u {{ dwd_user }} --
dwd_members: >-
  {{ ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, ['dwd_identity', 'stat', 'exists']))
     | selectattr(1) | map('first') | list }}
dwd_first: "{{ (dwd_members + ansible_play_hosts) | first }}"
