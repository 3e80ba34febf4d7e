---
# The cluster fetches a name or a URL, and reads a path on the hosts. Ansible brings only what the control machine has, or what has
# to be in model_folder.
- name: Compute the model's digest
  shoal.fleet.digest:
    path: "{{ model_source }}"
  register: model_wanted
  run_once: true
  delegate_to: localhost
  vars:
    ansible_become: false
    ansible_connection: local
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  when: model_is_copied | bool

# Workers get the files, and the coordinator that lists them for the cluster. Routers fetch the tokenizer's part from workers.
- name: Distribute the model
  when:
    - model_is_copied | bool or model_is_downloaded | bool
    - "'workers' in group_names or inventory_hostname == model_lister"
  block:
    - name: Copy the model
      ansible.builtin.include_tasks: copy.yml
      when: model_is_copied | bool

    - name: Download the model
      shoal.fleet.weights:
        model: "{{ shoal_model }}"
        folder: "{{ model_folder }}"
        engine: "{{ model_settings.engine.split('@') | first if 'engine' in model_settings else omit }}"
        tokenizer: "{{ model_settings.urls | default([]) | length > 0 }}"
        endpoint: "{{ model_endpoint }}"
        token: "{{ model_token }}"
      when: model_is_downloaded | bool
      register: model_fetched

    - name: Record its path
      ansible.builtin.set_fact:
        model_path: "{{ model_copy_folder ~ '/' ~ model_source | basename if model_is_copied | bool else model_fetched.path }}"
