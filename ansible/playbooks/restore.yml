---
# The coordinators go on with what a backup says, and forget what has changed since. What they had is set aside.
- name: Restore from a backup
  hosts: coordinators
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Restore from a backup
      ansible.builtin.include_role:
        name: shoal.fleet.backup
        tasks_from: restore
