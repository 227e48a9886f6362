argument_specs:
  main:
    short_description: Installs dwd, and creates or joins a cluster
    options:
      dwd_packages:
        description: The two packages built by `make deb`, on the machine that runs Ansible.
        type: list
        elements: path
        required: true
      dwd_address:
        description: The IPv4 address or host name that other nodes use to reach this node.
        type: str
        required: true
      dwd_group:
        description: The inventory group that contains all nodes of the cluster.
        type: str
      dwd_cluster_name:
        description: The cluster name.
        type: str
      dwd_zone:
        description: The failure domain of the node.
        type: str
      dwd_disks:
        description: Mount points. Each becomes one device. If empty, data is stored under /var/lib/dwd.
        type: list
        elements: path
      dwd_s3_address:
        description: The listen address of the S3 API. The default is dwd_address.
        type: str
      dwd_admin_address:
        description: The listen address of the REST API, the console and the metrics. The default is loopback.
        type: str
      dwd_more_settings:
        description: Extra TOML to append to dwd.toml, such as a [tls] section.
        type: str
      dwd_apply_file:
        description: A file for `dwctl apply`, on the machine that runs Ansible. Every run applies it, without --prune.
        type: str
      dwd_apply_includes:
        description: Files and directories to copy next to that file, for its `from_file` references.
        type: list
        elements: path
      dwd_apply_variables:
        description: The values of its `from_env` references, by name. Keep them in Ansible Vault.
        type: dict
        no_log: true
