---
# A sealed backup of what the coordinators know, read back before it is kept, on the control machine.
- name: Back up the cluster state
  hosts: coordinators
  become: true
  gather_facts: false
  tasks:
    - name: Find the reachable coordinators
      ansible.builtin.ping:
      ignore_unreachable: true
      register: backup_reached

    - name: Create a backup on the first one
      ansible.builtin.include_role:
        name: shoal.fleet.backup
      when: inventory_hostname == backup_reachable | first | default(groups.coordinators[0]) and not ansible_check_mode
      vars:
        backup_reachable: >-
          {{ ansible_play_hosts | map('extract', hostvars) | selectattr('backup_reached.ping', 'defined')
          | map(attribute='inventory_hostname') }}
