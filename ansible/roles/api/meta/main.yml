---
galaxy_info:
  author: the authors of shoal
  description: Sign-in and the admin API
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions:
        - bookworm
        - trixie
dependencies: []
