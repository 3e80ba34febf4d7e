---
# Coordinators listen on the first, engines and their links on the second.
firewall_inner: "{{ [coordinator_port | default(7401), worker_ports | default('7500-7599')] }}"

# Open MPI, and the NCCL and Gloo of vLLM and SGLang, listen on every interface, on ports that the kernel picks.
firewall_has_ranks: >-
  {{ firewall_enabled | bool and 'workers' in group_names
  and ('mpirun' in worker_options | default({}) or engine_versions | default({}) | length + engine_builds | default({}) | length > 0) }}

# KV transfer has no authentication, so its ports are for workers alone, with or without firewall_enabled.
firewall_lenders: "{{ groups.workers if 'workers' in group_names and engine_nixl | default('') else [] }}"
firewall_kv_ports: "{{ (worker_options | default({}))['kv-ports'] | default('7600-7799') }}"

firewall_metrics: >-
  {{ ((host_metrics.values() | list if host_watched else [])
  + range(host_router_metrics_base + 2, host_router_metrics_base + router_count | default(1) | int + 1) | list
  + ([coordinator_options | default({}), router_options | default({}), worker_options | default({})]
  | selectattr('metrics', 'defined') | map(attribute='metrics') | list)) | map('regex_replace', '^.*:', '') | unique | list }}

# Whose addresses are in the rules.
firewall_members: "{{ (groups.coordinators + groups.routers + groups.workers) | unique if firewall_enabled | bool else [] }}"
firewall_watchers: "{{ groups.monitoring | default([]) }}"
firewall_hosts: "{{ (firewall_members + firewall_watchers + firewall_lenders) | unique }}"
firewall_unseen: >-
  {{ firewall_hosts | map('extract', hostvars) | selectattr('ansible_facts.all_ipv4_addresses', 'undefined')
  | map(attribute='inventory_hostname') | list }}
