---
# Lets workers take part again that were drained: --limit h4,h5.
- name: Return workers to service
  hosts: workers
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Require --limit
      ansible.builtin.assert:
        that: ansible_limit is defined
        fail_msg: "Choose the hosts with --limit, for example --limit h4,h5"
        quiet: true

    - name: Return workers to service
      ansible.builtin.include_role:
        name: shoal.fleet.host
        tasks_from: drain
      vars:
        host_drain: open
