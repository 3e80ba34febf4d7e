---
host_format: "{{ 'rpm' if ansible_facts.pkg_mgr | default('') is match('dnf') else 'deb' }}"

# The packages beside the inventory, and those of them that are not for another format or architecture.
host_all_files: >-
  {{ query('ansible.builtin.fileglob', (inventory_dir | default('.', true)) ~ '/shoal*') | select('search', '[.](deb|rpm)$') | list }}
host_own_files: >-
  {{ host_all_files | select('search', host_format ~ '$')
  | reject('search', '(_amd64|[.]x86_64)[.]...$' if host_architecture == 'arm64' else '(_arm64|[.]aarch64)[.]...$') | list }}
host_packages: "{{ host_own_files | select('search', '/shoal(_|-[0-9])[^/]*$') | list }}"

# The modules that this host gets, by the file that keeps a copy of each.
host_modules: >-
  {{ {'/var/cache/shoal-cuda.' ~ host_format: host_module if host_gpus.count > 0 else '',
  '/var/cache/shoal-ucx.' ~ host_format: host_ucx_module if (worker_options | default({})).fabric | default('') == 'ucx' else ''}
  | dict2items | selectattr('value') | list if 'workers' in group_names else [] }}
host_has_module: "{{ host_modules | length > 0 }}"
host_wanted: "{{ [{'key': '/var/cache/shoal.' ~ host_format, 'value': host_package}] + host_modules }}"
# What the package manager is given: the names of those that it knows, and the copies of the others.
host_known: "{{ host_wanted | rejectattr('value', 'file') | rejectattr('value', 'search', '://') | list }}"
host_install_words: "{{ host_known | map(attribute='value') | list + host_wanted | reject('in', host_known) | map(attribute='key') | list }}"

# What runs here.
host_further_routers: >-
  {{ range(2, router_count | default(1) | int + 1) | map('regex_replace', '^', 'router@') | list if 'routers' in group_names else [] }}
host_kind: "{{ host_program.split('@')[0] }}"
host_programs: >-
  {{ ({'coordinators': 'coordinator', 'routers': 'router', 'workers': 'worker'} | dict2items
  | selectattr('key', 'in', group_names) | map(attribute='value') | list) + (['operator'] if 'coordinators' in group_names else [])
  + host_further_routers }}

# What the cluster calls each of them.
host_called: >-
  {{ {'coordinator': host_name, 'router': host_name, 'worker': host_name, 'operator': host_name} | combine(host_names,
  dict(host_further_routers | zip(host_further_routers | map('replace', 'router@', host_names.router | default(host_name) ~ '-r')))) }}

# Where the operator's commands run: the first coordinator that this run has reached.
host_operator: >-
  {{ groups.coordinators | map('extract', hostvars) | selectattr('host_member', 'defined') | map(attribute='inventory_hostname')
  | first | default(groups.coordinators[0]) }}

# Where programs offer their metrics, once there are hosts that read them.
host_wildcard: "{{ host_member.wildcard | default('0.0.0.0') }}"
host_metrics: {coordinator: "{{ host_wildcard }}:7491", router: "{{ host_wildcard }}:7492", worker: "{{ host_wildcard }}:7493"}
host_router_metrics_base: 7470
host_watched: "{{ groups.monitoring | default([]) | length > 0 }}"

host_variables: >-
  {{ {'HF_TOKEN': model_token | default(''), 'HF_ENDPOINT': model_endpoint | default('')} | dict2items | selectattr('value') | items2dict
  | combine(host_environment) }}

# What the unit of host_program has to allow: a folder outside of its state, a port below 1024, and a container's mounts.
# RestrictSUIDSGID also forbids openat2, which newer versions of bubblewrap need.
host_drop_in: /etc/systemd/system/shoal-{{ host_program }}.service.d/ansible.conf
host_folder: "{{ host_options.models | default(host_options.batches) | default('') | regex_replace('^/var/lib/shoal/' ~ host_kind ~ '/.*', '') }}"
host_has_low_port: >-
  {{ host_program != 'worker' and [host_options.listen, host_options.metrics | default('')] | map('regex_replace', '^.*:', '')
  | map('int') | select('in', range(1, 1024)) | list | length > 0 }}
host_has_images: "{{ host_program == 'worker' and (engine_builds | default({})).values() | selectattr('image', 'defined') | list | length > 0 }}"
host_allowances: >-
  {{ (['ReadWritePaths=' ~ host_folder | replace('%', '%%') | to_json(ensure_ascii=false)] if host_folder else [])
  + (['AmbientCapabilities=CAP_NET_BIND_SERVICE', 'CapabilityBoundingSet=CAP_NET_BIND_SERVICE', 'PrivateUsers=no']
  if host_has_low_port | bool else [])
  + (['RestrictNamespaces=user mnt', 'RestrictSUIDSGID=no', 'SystemCallFilter=@mount capset'] if host_has_images | bool else []) }}
