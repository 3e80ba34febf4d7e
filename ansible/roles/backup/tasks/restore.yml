---
- name: Check that the backup and its key exist
  ansible.builtin.assert:
    that: backup_file != '' and backup_file_path is file and backup_key_path is file
    fail_msg: "A backup and its key are required: {{ backup_file_path }} and {{ backup_key_path }}. To use others: -e backup_file=FILE -e backup_key=FILE"
    quiet: true

- name: Require all coordinators
  ansible.builtin.assert:
    that: groups.coordinators | difference(ansible_play_hosts) | length == 0
    fail_msg: "The backup must be restored on all coordinators at once. Missing: {{ groups.coordinators | difference(ansible_play_hosts) | join(', ') }}"
    quiet: true

- name: Require confirmation
  ansible.builtin.assert:
    that: backup_confirmed | bool
    fail_msg: "Restoring {{ backup_file_path }} discards all changes made since. To confirm: -e backup_confirmed=true"
    quiet: true

- name: Create an in-memory folder for the key
  ansible.builtin.tempfile:
    state: directory
    path: /run
    prefix: shoal-backup.
  register: backup_place # nothing in check mode, nor after it

- name: Restore the backup
  when: not ansible_check_mode
  vars:
    backup_host_key: "{{ backup_place.path }}/backup.key"
    backup_state: /var/lib/shoal/coordinator
  block:
    - name: Copy the key there
      ansible.builtin.copy:
        src: "{{ backup_key_path }}"
        dest: "{{ backup_host_key }}"
        mode: "0600"
      diff: false

    - name: Copy the backup there
      ansible.builtin.copy:
        src: "{{ backup_file_path }}"
        dest: "{{ backup_copy }}"
        mode: "0600"
      diff: false

    - name: Verify the backup
      ansible.builtin.command: "shoal backup {{ backup_copy }} --verify --key {{ backup_host_key }}"
      changed_when: false

    - name: Stop the coordinator
      ansible.builtin.systemd:
        name: shoal-coordinator
        state: stopped

    - name: Move its state aside
      ansible.builtin.command: "mv {{ backup_state }} {{ backup_state }}.before-{{ now().strftime('%s') }}"
      args:
        removes: "{{ backup_state }}"

    - name: Create an empty state folder
      ansible.builtin.file:
        path: "{{ backup_state }}"
        state: directory
        mode: "0700"

    - name: Create its state from the backup
      ansible.builtin.command: >-
        shoal-coordinator --identity /etc/shoal/coordinator.key --members /etc/shoal/members.json --state {{ backup_state }}
        --restore {{ backup_copy }} --restore-key {{ backup_host_key }}
      changed_when: true

    - name: Give it to the service's user
      ansible.builtin.file:
        path: "{{ backup_state }}"
        owner: shoal
        group: shoal
        recurse: true
  always:
    - name: Remove temporary files
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop: ["{{ backup_place.path }}", "{{ backup_copy }}"]
      changed_when: false

- name: Start the coordinator
  ansible.builtin.systemd:
    name: shoal-coordinator
    state: started
  when: not ansible_check_mode

- name: Wait for a leader
  ansible.builtin.command: shoal status --output json --timeout 60
  changed_when: false

- name: Find the hosts that the backup does not know
  when: not ansible_check_mode
  run_once: true
  block:
    - name: List the members
      ansible.builtin.command: shoal member ls --output json --timeout 60
      register: backup_members
      changed_when: false

    - name: Say who is left out
      ansible.builtin.debug:
        msg: >-
          {{ 'WARNING: these hosts are newer than the backup, and are refused: ' ~ backup_strangers | join(', ') ~ '.'
          if backup_strangers else 'A host that has rotated its key since the backup is refused.' }}
          Run the playbook shoal.fleet.site now, which admits them again.

- name: Settle the budgets
  when: not ansible_check_mode
  run_once: true
  block:
    # The last attempt ends the loop, since a router that is still awaited then is not a failure.
    - name: Wait for the routers to report their spending
      ansible.builtin.command: shoal status --output json --timeout 60
      register: backup_status
      until: (backup_status.stdout | from_json).awaited | default([]) | length == 0 or backup_status.attempts | default(0) >= 10
      retries: 12
      delay: 2
      changed_when: false

    - name: Release the routers that have not reported
      when: backup_release_budgets | bool and backup_awaited | length > 0
      ansible.builtin.command: shoal budget release --awaited --yes --timeout 60
      changed_when: true

    - name: Say what is left to decide
      when: not backup_release_budgets | bool and backup_awaited | length > 0
      ansible.builtin.debug:
        msg: >-
          Requests under a budget get 503, because these routers have not reported what they spent since the backup:
          {{ backup_awaited | join(', ') }}. A router on a new disk never will. To serve anyway, and accept that this amount
          can be spent again, run on a coordinator: shoal budget release --awaited
          (or restore with -e backup_release_budgets=true).
