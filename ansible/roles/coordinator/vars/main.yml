---
# The members file as one of the coordinators has it, in Base64: text that looks like JSON would not stay as it is. Empty before
# the cluster exists.
coordinator_known: >-
  {{ groups.coordinators | map('extract', hostvars) | selectattr('coordinator_found', 'defined')
  | map(attribute='coordinator_found') | selectattr('content', 'defined') | map(attribute='content') | first | default('') }}

# One that was there before this run; the host itself when the cluster begins.
coordinator_elder: >-
  {{ groups.coordinators | map('extract', hostvars) | selectattr('coordinator_found.content', 'defined')
  | map(attribute='inventory_hostname') | first | default(inventory_hostname) }}

coordinator_missing: >-
  {{ groups.coordinators | difference(groups.coordinators | map('extract', hostvars) | selectattr('coordinator_endpoint', 'defined')
  | map(attribute='inventory_hostname')) }}

coordinator_power_path: /etc/shoal/power
# In check mode it has not been copied, and the settings would not be valid.
coordinator_power: >-
  {{ {'power-program': coordinator_power_path}
  if coordinator_power_program != '' and not (ansible_check_mode and coordinator_power_copy is changed) else {} }}

# Beside engines a coordinator may wait for a processor; on a host without them it can miss its leader sooner.
coordinator_settings:
  listen: "{{ host_member.wildcard }}:{{ coordinator_port }}"
  election-ms: "{{ 300 if 'workers' in group_names else 200 }}"
  heartbeat-ms: "{{ 50 if 'workers' in group_names else 25 }}"
