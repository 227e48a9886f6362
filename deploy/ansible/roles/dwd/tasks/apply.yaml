- name: Create a private directory for the cluster file
  ansible.builtin.tempfile:
    state: directory
    prefix: dwd-
  register: dwd_scratch
  changed_when: false

- name: Apply the cluster file, and remove its copy
  block:
    - name: Copy the cluster file and the files that it refers to
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: "{{ dwd_scratch.path }}/"
        mode: "0600"
      loop: "{{ [dwd_apply_file] + dwd_apply_includes }}"
      changed_when: false
      diff: false

    - name: Get a certificate for dwctl
      ansible.builtin.import_tasks: operator.yaml

    - name: Wait for the layout, which the profiles of buckets depend on
      ansible.builtin.command: "{{ dwd_as_daemon }} dwctl wait layout=ready --context {{ dwd_operator_dir }}"
      changed_when: false

    - name: Hand the files to the daemon's user
      ansible.builtin.file:
        path: "{{ dwd_scratch.path }}"
        owner: "{{ dwd_user }}"
        recurse: true
        follow: false
      changed_when: false

    # The keyword `environment` would put the secrets into command arguments, which other users can read.
    - name: Run dwctl apply
      ansible.builtin.command:
        cmd: "{{ dwd_as_daemon }} sh -es"
        chdir: "{{ dwd_scratch.path }}"
        stdin: |
          {% for name, value in dwd_apply_variables.items() %}
          export {{ name | quote }}={{ value | string | quote }}
          {% endfor %}
          exec dwctl apply -f {{ dwd_apply_file | basename | quote }} --json --context {{ dwd_operator_dir }}
      register: dwd_applied
      changed_when: dwd_applied.rc == 0 and (dwd_applied.stdout | from_json).changes | length > 0
      failed_when: false
      no_log: true

    - name: Report why the file could not be applied
      ansible.builtin.fail:
        msg: "{{ dwd_applied.stderr }}{{ dwd_applied.stdout }}"
      when: dwd_applied.rc != 0
  always:
    - name: Remove the private directory
      ansible.builtin.file:
        path: "{{ dwd_scratch.path }}"
        state: absent
      changed_when: false
