- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: /var/cache/dwd/
    mode: "0644"
  loop: "{{ dwd_packages }}"

# A new release is installed beside the running one. Nothing restarts.
- name: Install the packages
  ansible.builtin.command:
    argv: >-
      {{ ['apt-get', 'install', '--yes', '--option', 'Dpkg::Options::=--force-confold']
         + dwd_packages | map('basename') | map('regex_replace', '^', '/var/cache/dwd/') | list }}
  environment:
    DEBIAN_FRONTEND: noninteractive
    LC_ALL: C
  register: dwd_apt
  changed_when: "'Setting up' in dwd_apt.stdout"

- name: Refuse a disk that is not mounted, whose data would fill the system's disk
  ansible.builtin.command:
    argv: [mountpoint, "{{ item }}"]
  loop: "{{ dwd_disks }}"
  changed_when: false
  check_mode: false

- name: Make a directory on each disk
  ansible.builtin.file:
    path: "{{ item }}/dwd"
    state: directory
    owner: dwd
    group: dwd
    mode: "0700"
  loop: "{{ dwd_disks }}"

- name: Make the directory for additions to the unit
  ansible.builtin.file:
    path: /etc/systemd/system/dwd.service.d
    state: directory
    mode: "0755"

- name: Let the unit write to the disks
  ansible.builtin.template:
    src: disks.conf.j2
    dest: /etc/systemd/system/dwd.service.d/disks.conf
    mode: "0644"

- name: Write the settings, if dwd finds no fault in them
  ansible.builtin.template:
    src: dwd.toml.j2
    dest: "{{ dwd_config }}"
    group: dwd
    mode: "0640"
    validate: dwd check-config --config %s
  register: dwd_settings

- name: Note that a node needs a restart
  ansible.builtin.copy:
    content: ""
    dest: "{{ dwd_restart_marker }}"
    mode: "0644"
  when: dwd_settings is changed and dwd_identity.stat.exists
