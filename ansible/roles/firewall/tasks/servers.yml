---
- name: Filter a worker that runs inference servers
  ansible.builtin.include_tasks: main.yml
  when: firewall_has_servers | bool
