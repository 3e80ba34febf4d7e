---
backup_desk: "{{ inventory_dir | default('.', true) }}"
backup_key_path: "{{ [backup_desk, backup_key] | path_join }}"
backup_folder_path: "{{ [backup_desk, backup_folder] | path_join }}"
backup_there: "{{ query('ansible.builtin.fileglob', backup_folder_path ~ '/*.backup') | sort if backup_folder_path is directory else [] }}"
backup_file_path: "{{ [backup_folder_path, backup_file] | path_join }}"

# While a file is on a host.
backup_copy: /var/tmp/shoal.backup
backup_awaited: "{{ (backup_status.stdout | from_json).awaited | default([]) }}"
# The inventory's routers and workers that are not members after a restore.
backup_strangers: >-
  {%- set members = backup_members.stdout | from_json -%}
  {%- set found = [] -%}
  {%- for group, program, role in [('routers', 'router', 'router'), ('workers', 'worker', 'node')] -%}
  {%- for host in groups[group] | default([]) -%}
  {%- set name = (hostvars[host].host_names | default({}))[program] | default(hostvars[host].host_name | default(host)) -%}
  {%- set _ = found.append(host) if name not in members | selectattr('role', 'eq', role) | map(attribute='name') else none -%}
  {%- endfor -%}
  {%- endfor -%}
  {{ found | unique | list }}
