---
# The replicas, on all hosts of this run, that run another version than a launcher that has just been switched.
engine_outdated: >-
  {{ ansible_play_hosts | map('extract', hostvars, 'engine_switched') | selectattr('results', 'defined') | map(attribute='results')
  | flatten | selectattr('on_trial', 'defined') | selectattr('on_trial') | map(attribute='replicas') | flatten }}

engine_error: "{{ engine_rolled.error | default('') }}"
engine_operator: "{{ host_operator | default(groups.coordinators | default([inventory_hostname]) | first) }}"

engine_servers: "{{ engine_versions | combine(engine_builds) | dict2items }}"
engine_images: "{{ engine_builds.values() | selectattr('image', 'defined') | list }}"
engine_needed: >-
  {{ (engine_packages if engine_servers | length > engine_images | length else [])
  + (engine_image_packages if engine_images | length > 0 else []) }}

# Where models may be, besides the folders that every container gets.
engine_paths: "{{ [model_folder | default(''), (worker_options | default({})).models | default('')] | select | list }}"

# The wheels next to the inventory, of the server in `item`.
engine_copied: >-
  {{ query('ansible.builtin.fileglob', [inventory_dir | default('.', true), item.value.wheels, '*.whl'] | path_join) | map('basename') | list
  if item.value.wheels is defined and item.value.wheels is not abs else [] }}
