---
- name: Serve the model
  shoal.fleet.manifest:
    content: "{{ {'models': {model_name: model_record}} | to_json }}"
    wait: "{{ model_wait }}"
  delegate_to: "{{ model_lister }}"
  run_once: true
  vars:
    model_size: >-
      {{ {'replicas_min': model_replicas_min | int, 'replicas_max': model_replicas_max | int} if model_replicas_max | int > 0
      else {'replicas': model_replicas | int} }}
    model_record: >-
      {{ {'path': model_paths | first}
      | combine(model_size if model_fleet == '' and not model_settings.urls | default([]) else {}, model_settings) }}

- name: Apply the fleet file
  shoal.fleet.manifest:
    content: >-
      {{ lookup('ansible.builtin.file', model_fleet) | regex_replace(model_any_copy, model_paths | first)
      if model_source is exists else lookup('ansible.builtin.file', model_fleet) }}
    wait: "{{ model_wait }}"
  run_once: true
  when: model_fleet != ''
