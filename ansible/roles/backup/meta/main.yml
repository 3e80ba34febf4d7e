---
galaxy_info:
  author: the authors of shoal
  description: Encrypted backup and restore of the cluster state
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions:
        - bookworm
        - trixie
dependencies: []
