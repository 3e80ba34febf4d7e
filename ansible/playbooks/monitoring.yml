---
# What watches the cluster: targets, alert rules and dashboards as the inventory and the installed package have them.
- name: Set up monitoring
  hosts: "{{ 'monitoring' if groups.monitoring | default([]) else 'all:!all' }}"
  become: true
  gather_facts: false
  roles:
    - role: shoal.fleet.monitoring
