---
- name: Create an in-memory folder for the key
  ansible.builtin.tempfile:
    state: directory
    path: /run
    prefix: shoal-backup.
  register: backup_place

- name: Create a backup and fetch it
  vars:
    backup_host_key: "{{ backup_place.path }}/backup.key"
  block:
    - name: Copy the key there
      ansible.builtin.copy:
        src: "{{ backup_key_path }}"
        dest: "{{ backup_host_key }}"
        mode: "0600"
      diff: false
      when: backup_key_path is exists

    - name: Read its public key, or generate the pair
      ansible.builtin.command: "shoal identity {{ backup_host_key }} --name backup --output json"
      register: backup_public
      changed_when: false

    - name: Read the new key
      ansible.builtin.slurp:
        src: "{{ backup_host_key }}"
      register: backup_new_key
      no_log: true
      when: backup_key_path is not exists

    - name: Keep the new key on the control machine
      ansible.builtin.copy:
        content: "{{ backup_new_key.content | b64decode | from_json | to_json }}"
        dest: "{{ backup_key_path }}"
        mode: "0600"
      no_log: true
      when: backup_new_key is not skipped
      delegate_to: localhost
      vars: &here
        ansible_become: false
        ansible_connection: local
        ansible_python_interpreter: "{{ ansible_playbook_python }}"

    - name: Create the backup
      ansible.builtin.command:
        argv: [shoal, backup, "{{ backup_copy }}", "--for={{ (backup_public.stdout | from_json)['key'] }}"]
      changed_when: true

    - name: Verify the backup
      ansible.builtin.command: "shoal backup {{ backup_copy }} --verify --key {{ backup_host_key }}"
      changed_when: false

    - name: Fetch it to the control machine
      ansible.builtin.fetch:
        src: "{{ backup_copy }}"
        dest: "{{ backup_folder_path }}/{{ now(utc=true).strftime('%Y-%m-%dT%H%M%SZ') }}.backup"
        flat: true
  always:
    - name: Remove temporary files
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop: ["{{ backup_place.path }}", "{{ backup_copy }}"]
      changed_when: false

- name: Remove the oldest backups
  ansible.builtin.file:
    path: "{{ item }}"
    state: absent
  loop: "{{ backup_there[: -([backup_keep | int, 1] | max)] }}"
  delegate_to: localhost
  vars: *here
