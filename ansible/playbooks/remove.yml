---
# Takes hosts out of the cluster and shoal off them: --limit h4,h5. With all of its coordinators, the cluster goes: --limit all.
- name: Remove hosts from the cluster
  hosts: coordinators:routers:workers
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Require --limit
      ansible.builtin.assert:
        that: ansible_limit is defined
        fail_msg: "Choose the hosts with --limit, for example --limit h4,h5"
        quiet: true

    - name: Remove the host from the cluster
      ansible.builtin.include_role:
        name: shoal.fleet.host
        tasks_from: leave
      when: groups.coordinators | difference(ansible_play_hosts_all) | length > 0

    - name: Remove shoal
      ansible.builtin.include_role:
        name: shoal.fleet.host
        tasks_from: remove

- name: Remove monitoring
  hosts: "{{ 'monitoring' if groups.monitoring | default([]) else 'all:!all' }}"
  become: true
  gather_facts: false
  tasks:
    - name: Remove the monitoring services
      ansible.builtin.include_role:
        name: shoal.fleet.monitoring
        tasks_from: remove
