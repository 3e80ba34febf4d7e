---
- name: Write the API keys of existing servers
  ansible.builtin.copy:
    content: "{{ worker_engine_keys[item] }}"
    dest: "{{ worker_key_files[item] }}"
    owner: shoal
    mode: "0600"
  loop: "{{ worker_key_files | list }}"
  no_log: true

- name: Let it use AMD's GPUs
  ansible.builtin.user:
    name: shoal
    groups: [render, video]
    append: true
  when: worker_options.device | default('') == 'rocm'

- name: Run the worker
  ansible.builtin.include_role:
    name: shoal.fleet.host
    tasks_from: program
  vars:
    host_program: worker
    host_options: "{{ {'host': host_member.address, 'ports': worker_ports} | combine(worker_options) }}"
    host_lists: "{{ worker_lists }}"

- name: Set who switches it on and off
  shoal.fleet.manifest:
    content: "{{ {'nodes': {host_member.names.worker: {'power': worker_power}}} | to_json }}"
  delegate_to: "{{ groups.coordinators[0] }}"
  throttle: 1
  register: worker_powered
  until: worker_powered is succeeded # a new node joins once its preflight is over
  retries: 60
  delay: 2
  when: worker_power != '' and not ansible_check_mode
