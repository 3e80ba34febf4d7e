---
- name: Find out whether this host runs inference servers
  ansible.builtin.import_tasks: look.yml

- name: Filter a host that has ports to close
  ansible.builtin.include_tasks: rules.yml
  when: firewall_enabled | bool or firewall_watchers | length > 0 or firewall_has_servers | bool
