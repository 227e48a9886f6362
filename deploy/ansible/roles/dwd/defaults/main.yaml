# See meta/argument_specs.yaml for descriptions.
dwd_group: dwd
dwd_cluster_name: dwd
dwd_zone: default
dwd_disks: []
dwd_s3_address: "{{ dwd_address }}"
dwd_admin_address: 127.0.0.1
dwd_more_settings: ""
dwd_apply_file: ""
dwd_apply_includes: []
dwd_apply_variables: {}
