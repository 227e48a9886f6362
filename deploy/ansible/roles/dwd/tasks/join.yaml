- name: Create the cluster on the first host
  ansible.builtin.command:
    cmd: "{{ dwd_as_daemon }} dwd init --config {{ dwd_config }} --cluster-name {{ dwd_cluster_name | quote }}"
    creates: /var/lib/dwd/identity/identity.json
  when: inventory_hostname == dwd_first

- name: Start the existing nodes
  ansible.builtin.import_tasks: start.yaml
  when: inventory_hostname == dwd_first or dwd_identity.stat.exists

- name: Add the other hosts
  when: inventory_hostname != dwd_first and not dwd_identity.stat.exists
  block:
    - name: Get a certificate for dwctl
      ansible.builtin.import_tasks: operator.yaml

    - name: Create a join token for each host
      ansible.builtin.command: "{{ dwd_as_daemon }} dwctl node join-token --json --context {{ dwd_operator_dir }}"
      delegate_to: "{{ dwd_first }}"
      throttle: 1
      register: dwd_token
      changed_when: true
      no_log: true

    # Pass the token on standard input, because other users can read command arguments.
    - name: Join the cluster
      ansible.builtin.command:
        cmd: "{{ dwd_as_daemon }} dwd join - --config {{ dwd_config }}"
        stdin: "{{ (dwd_token.stdout | from_json).token }}"
      register: dwd_joined
      changed_when: true
      failed_when: false
      no_log: true

    - name: Report why a host could not join
      ansible.builtin.fail:
        msg: "{{ dwd_joined.stderr }}"
      when: dwd_joined.rc != 0

    - name: Start the new nodes
      ansible.builtin.import_tasks: start.yaml
