---
# Only one coordinator gets a copy, and passes it on to the nodes. Its folder is named after its digest, so that changed files are a
# new version of the adapter.
- name: Require the adapters' base
  ansible.builtin.assert:
    that: shoal_model != ''
    fail_msg: model_adapters needs shoal_model as their base. Name other adapters in the fleet file
    quiet: true
  run_once: true

- name: Compute the adapters' digests
  shoal.fleet.digest:
    path: "{{ [inventory_dir | default('.', true), item.value] | path_join }}"
  loop: "{{ model_adapters | dict2items }}"
  register: model_adapter_digests
  run_once: true
  delegate_to: localhost
  vars:
    ansible_become: false
    ansible_connection: local
    ansible_python_interpreter: "{{ ansible_playbook_python }}"

- name: Copy the adapters
  ansible.builtin.copy:
    src: "{{ [inventory_dir | default('.', true), item.item.value] | path_join | regex_replace('/+$', '') }}"
    dest: "{{ model_folder }}/adapters/{{ item.digest[:12] }}/"
    mode: "0644"
    directory_mode: "0755"
  loop: "{{ model_adapter_digests.results | selectattr('digest') | list }}"
  loop_control:
    label: "{{ item.item.key }}"
  delegate_to: "{{ model_lister }}"
  run_once: true

- name: Record their settings
  ansible.builtin.set_fact:
    model_adapter_records: "{{ model_adapter_records | default({}) | combine({item.item.key: {'base': model_name, 'path': model_adapter_path}}) }}"
  loop: "{{ model_adapter_digests.results }}"
  loop_control:
    label: "{{ item.item.key }}"
  run_once: true
  vars:
    model_adapter_path: >-
      {{ [model_folder, 'adapters', item.digest[:12], item.item.value | regex_replace('/+$', '') | basename] | path_join
      if item.digest else item.item.value }}
