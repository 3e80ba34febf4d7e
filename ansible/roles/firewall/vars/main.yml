---
# Coordinators listen on the first, engines and their links on the second.
firewall_inner: "{{ [coordinator_port | default(7401), worker_ports | default('7500-7599')] }}"

# The ports of other inference servers and of Open MPI have no authentication, so they are closed with or without firewall_enabled.
firewall_has_servers: >-
  {{ 'workers' in group_names and (worker_options | default({}) | list | intersect(['mpirun', 'engine-path']) | length
  + engine_versions | default({}) | length + engine_builds | default({}) | length + engine_nixl | default('') | length
  + firewall_installed.stdout | default('') | length > 0) }}
firewall_workers: "{{ groups.workers if firewall_has_servers | bool else [] }}"

# KV transfer uses the first range, and ranks meet in the second. NCCL, Gloo and Open MPI then listen on ports that the kernel picks.
firewall_closed: >-
  {{ [(worker_options | default({}))['kv-ports'] | default('7600-7799'), '22000-29999', firewall_random.stdout.split() | join('-')] }}

# Ports that may lie in those ranges, and are not the servers': other programs', such as SSH, and the rest of shoal's.
firewall_spared: >-
  {{ ([ansible_port | default(22, true), router_port | default(8000), (api_options | default({})).listen | default(8100)]
  + [coordinator_options | default({}), router_options | default({})] | selectattr('listen', 'defined') | map(attribute='listen') | list
  + [worker_options | default({})] | selectattr('ports', 'defined') | map(attribute='ports') | list
  + firewall_others.stdout_lines | default([]) + firewall_inner + firewall_metrics)
  | map('string') | map('regex_replace', '^.*:', '') | unique | list }}

firewall_metrics: >-
  {{ ((host_metrics.values() | list if host_watched else [])
  + range(host_router_metrics_base + 2, host_router_metrics_base + router_count | default(1) | int + 1) | list
  + ([coordinator_options | default({}), router_options | default({}), worker_options | default({})]
  | selectattr('metrics', 'defined') | map(attribute='metrics') | list)) | map('regex_replace', '^.*:', '') | unique | list }}

# Whose addresses are in the rules.
firewall_members: "{{ (groups.coordinators + groups.routers + groups.workers) | unique if firewall_enabled | bool else [] }}"
firewall_watchers: "{{ groups.monitoring | default([]) }}"
firewall_hosts: "{{ (firewall_members + firewall_watchers + firewall_workers) | unique }}"
firewall_unseen: >-
  {{ firewall_hosts | map('extract', hostvars) | selectattr('ansible_facts.all_ipv4_addresses', 'undefined')
  | map(attribute='inventory_hostname') | list }}
