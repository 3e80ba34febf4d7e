---
# Takes workers out of service before their machines are: --limit h4,h5. shoal.fleet.undrain brings them back.
- name: Drain workers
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

    - name: Drain workers
      ansible.builtin.include_role:
        name: shoal.fleet.host
        tasks_from: drain
      vars:
        host_drain: drained
