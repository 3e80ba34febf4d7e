---
- name: Copy the golden set
  ansible.builtin.copy:
    src: "{{ [inventory_dir | default('.', true), model_golden] | path_join }}"
    dest: "{{ model_folder }}/golden/"
    mode: "0600"
    directory_mode: "0700"
  when: model_golden != ''

- name: Copy the adapters
  ansible.builtin.include_tasks: adapters.yml
  when: model_adapters | length > 0

- name: Apply the inventory's models and the fleet file
  shoal.fleet.manifest:
    content: "{{ model_fleet_text | shoal.fleet.over_models(model_records) }}"
    confirmed: "{{ model_confirmed | bool }}"
    wait: "{{ model_wait }}"
  delegate_to: "{{ model_lister }}"
  run_once: true
  when: shoal_model != '' or model_fleet != ''
