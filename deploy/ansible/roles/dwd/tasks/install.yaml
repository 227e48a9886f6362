- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: /var/cache/dwd/
    mode: "0644"
  loop: "{{ dwd_packages }}"

# A new release is installed alongside the running one. Nothing restarts.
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

- name: Check that each disk is mounted, so that data does not fill the system disk
  ansible.builtin.command:
    argv: [mountpoint, "{{ item }}"]
  loop: "{{ dwd_disks }}"
  changed_when: false
  check_mode: false

- name: Create a directory on each disk
  ansible.builtin.file:
    path: "{{ item }}/dwd"
    state: directory
    owner: dwd
    group: dwd
    mode: "0700"
  loop: "{{ dwd_disks }}"

- name: Create the systemd drop-in directory
  ansible.builtin.file:
    path: /etc/systemd/system/dwd.service.d
    state: directory
    mode: "0755"

- name: Allow the service to write to the disks
  ansible.builtin.template:
    src: disks.conf.j2
    dest: /etc/systemd/system/dwd.service.d/disks.conf
    mode: "0644"

- name: Validate and write the settings
  ansible.builtin.template:
    src: dwd.toml.j2
    dest: "{{ dwd_config }}"
    group: dwd
    mode: "0640"
    validate: dwd check-config --config %s
  register: dwd_settings

- name: Mark the node for a restart
  ansible.builtin.copy:
    content: ""
    dest: "{{ dwd_restart_marker }}"
    mode: "0644"
  when: dwd_settings is changed and dwd_identity.stat.exists
