# Example: three machines in three zones, each with two disks. See roles/dwd/meta/argument_specs.yaml for the variables.
dwd:
  hosts:
    n1: { ansible_host: 10.0.0.1, dwd_zone: z1 }
    n2: { ansible_host: 10.0.0.2, dwd_zone: z2 }
    n3: { ansible_host: 10.0.0.3, dwd_zone: z3 }
  vars:
    dwd_address: "{{ ansible_host }}"
    dwd_disks: [/srv/disk1, /srv/disk2]
    dwd_packages: "{{ query('fileglob', playbook_dir + '/../../dist/release/*.deb') }}"
