---
# What the cluster calls this host.
host_name: "{{ inventory_hostname }}"

# Member names of individual programs on this host, if they differ, such as {worker: n1}.
host_names: {}

# Where the other hosts reach it.
host_address: >-
  {{ ansible_facts.default_ipv4.address | default(ansible_facts.default_ipv6.address if not ansible_facts.all_ipv4_addresses | default([]) else '', true)
  | default(ansible_host | default(inventory_hostname), true) }}

# The host's architecture as Debian calls it, by which it gets its packages.
host_architecture: "{{ 'arm64' if ansible_facts.architecture | default('') == 'aarch64' else 'amd64' }}"

# shoal's package: a file on the control machine, or what apt or dnf knows by a name or a URL.
host_package: "{{ host_packages | first | default('shoal') }}"

# The package of the same version with the module for GPUs, which workers that have some get: a file, a URL, or a name likewise.
host_module: "{{ host_own_files | select('search', '/shoal-cuda[_-][^/]*$') | first | default('') }}"

# Likewise the module for RDMA, which workers with `fabric: ucx` in their worker_options get.
host_ucx_module: "{{ host_own_files | select('search', '/shoal-ucx[_-][^/]*$') | first | default('') }}"

# Whether to replace the installed package with another version; shoal.fleet.upgrade does that host by host.
host_upgrade: false

# Credentials, proxies and certificate authorities of workers and routers, such as {https_proxy: "http://proxy:3128"}.
host_environment: {}

# Proxies and certificate authorities of coordinators and the sign-in service.
host_network_environment: {}

# Which keys shoal.fleet.rotate leaves as they are: those younger than that.
host_key_age: 1h

# When a drain stops what is left on a worker. Empty: it waits for as long as the substitutes advance.
host_drain_deadline: ""
