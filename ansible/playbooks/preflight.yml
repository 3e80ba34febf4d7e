---
# Looks whether all hosts are fit for what the inventory wants there, and changes nothing. Ends with a table, and with an error if one
# of them is not.
- name: Run preflight checks
  hosts: coordinators:routers:workers
  become: true
  gather_facts: false
  tasks:
    - name: Check the host
      shoal.fleet.preflight:
        ports: >-
          {{ ([coordinator_port | default(7401) | string] if 'coordinators' in group_names else [])
          + ([router_port | default(8000) | string] if 'routers' in group_names else [])
          + ([worker_ports | default('7500-7599')] if 'workers' in group_names else []) }}
        now: "{{ now().timestamp() }}"
        folder: "{{ (worker_options | default({})).models | default(omit) if 'workers' in group_names else omit }}"
        disk_gib: "{{ preflight_disk_gib | default(10) }}"
        memory_gib: "{{ preflight_memory_gib | default(2) }}"
      ignore_unreachable: true
      ignore_errors: true # the table says it
      register: preflight_host

    - name: Show the results
      ansible.builtin.debug:
        msg: "{{ lookup('ansible.builtin.template', 'preflight.j2').splitlines() }}"
      run_once: true

    - name: Report hosts that failed
      ansible.builtin.assert:
        that: preflight_unfit | length == 0
        fail_msg: "Preflight failed on: {{ preflight_unfit | sort | join(', ') }}. The lines above say why"
        quiet: true
      run_once: true
      vars:
        preflight_fit: >-
          {{ ansible_play_hosts_all | map('extract', hostvars) | selectattr('preflight_host.found', 'defined')
          | rejectattr('preflight_host.unfit') | map(attribute='inventory_hostname') }}
        preflight_unfit: "{{ ansible_play_hosts_all | difference(preflight_fit) }}"
