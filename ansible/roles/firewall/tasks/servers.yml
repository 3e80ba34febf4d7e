---
- name: Find out whether this host runs inference servers
  ansible.builtin.import_tasks: look.yml

- name: Filter a worker that runs inference servers
  ansible.builtin.include_tasks: rules.yml
  when: firewall_has_servers | bool
