galaxy_info:
  role_name: dwd
  author: The dwd authors
  description: Installs dwd, and creates or joins a cluster
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm]
