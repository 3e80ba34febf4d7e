---
# Gives routers, workers and operators other keys, host by host, while clients are served. Keys younger than an hour stay, so that a run which
# broke off goes on where it was; -e host_key_age=90d leaves more of them alone. Coordinators keep theirs.
- name: Rotate operator keys
  hosts: coordinators
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Generate a new key
      ansible.builtin.command: "shoal member rotate --if-older {{ host_key_age | default('1h') }} --output json"
      register: rotate_operator
      changed_when: rotate_operator is not skipped and (rotate_operator.stdout | from_json).changed

- name: Rotate router and worker keys
  hosts: routers:workers
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Rotate the router's key
      ansible.builtin.include_role:
        name: shoal.fleet.host
        tasks_from: rotate
      vars:
        host_program: "{{ item }}"
      loop: "{{ ['router'] + range(2, router_count | default(1) | int + 1) | map('regex_replace', '^', 'router@') | list }}"
      when: "'routers' in group_names"

    - name: Rotate the worker's key
      ansible.builtin.include_role:
        name: shoal.fleet.host
        tasks_from: rotate
      vars:
        host_program: worker
      when: "'workers' in group_names"
