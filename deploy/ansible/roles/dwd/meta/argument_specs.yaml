argument_specs:
  main:
    short_description: Installs dwd, and founds or joins a cluster
    options:
      dwd_packages:
        description: The two files of `make deb`, on the machine that runs Ansible.
        type: list
        elements: path
        required: true
      dwd_address:
        description: The IPv4 address or name at which other nodes call this one.
        type: str
        required: true
      dwd_group:
        description: The group of the inventory that holds all nodes of the cluster.
        type: str
      dwd_cluster_name:
        description: What people call the cluster.
        type: str
      dwd_zone:
        description: The failure domain of the node.
        type: str
      dwd_disks:
        description: Mount points. Each becomes one device. Without any, the data lies below /var/lib/dwd.
        type: list
        elements: path
      dwd_s3_address:
        description: Where S3 listens. The default is dwd_address.
        type: str
      dwd_admin_address:
        description: Where REST, the console and the metrics listen. The default is loopback.
        type: str
      dwd_more_settings:
        description: TOML that is added to dwd.toml, such as the section [tls].
        type: str
