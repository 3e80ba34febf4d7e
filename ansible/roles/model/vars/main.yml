---
# The model, if it is a file or folder on the control machine.
model_source: "{{ [inventory_dir | default('.', true), shoal_model] | path_join }}"

model_is_copied: "{{ shoal_model != '' and model_source is exists }}"
model_is_downloaded: >-
  {{ shoal_model != '' and not (model_is_copied | bool or model_spread | bool or shoal_model is abs or shoal_model is match('s3://')) }}

# Where its copies go if its name in model_folder is taken by other weights on some host.
model_version_folder: "{{ model_folder }}/versions/{{ model_wanted.digest[:12] }}"
model_is_versioned: >-
  {{ ansible_play_hosts | map('extract', hostvars) | selectattr('model_needs_version', 'defined') | map(attribute='model_needs_version')
  | map('bool') | select | list | length > 0 }}

# Where Ansible has put the model, or else what the cluster is to fetch.
model_place: >-
  {{ (groups.workers + groups.coordinators) | map('extract', hostvars) | selectattr('model_path', 'defined')
  | map(attribute='model_path') | first | default(shoal_model, true) }}

model_size: >-
  {{ {} if model_settings.urls | default([])
  else {'replicas_min': model_replicas_min | int, 'replicas_max': model_replicas_max | int} if model_replicas_max | int > 0
  else {'replicas': model_replicas | int} }}
model_records: >-
  {{ {model_name: {'path': model_place} | combine(model_size, model_settings)} | combine(model_adapter_records | default({}))
  if shoal_model != '' else {} }}

# In the fleet file, the path of any copy of the model stands for the copy of this run.
model_any_copy: >-
  {{ (model_folder ~ '/') | regex_escape }}(versions/[0-9a-f]{12}/)?{{ model_source | basename | regex_escape }}(?![^\s"',}])

# A comment follows, because Ansible would convert a text that is only JSON.
model_fleet_text: >-
  {{ (lookup('ansible.builtin.file', model_fleet) if model_fleet != '' else '')
  | regex_replace(model_any_copy if model_is_copied | bool else '(?!)', model_place) ~ model_fleet_end }}
model_fleet_end: "\n#"

# The coordinator that tells the cluster of the model: of those that this run has reached, one that has the files anyway, or the first.
model_reached: "{{ groups.coordinators | map('extract', hostvars) | selectattr('host_member', 'defined') | map(attribute='inventory_hostname') | list }}"
model_lister: "{{ (model_reached | select('in', groups.workers) | list + model_reached + groups.coordinators) | first }}"
