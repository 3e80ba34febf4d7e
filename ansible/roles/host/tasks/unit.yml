---
# The packaged units forbid what their default settings don't need. A drop-in that is no longer needed is emptied, and not removed,
# since its date tells that the program has to restart.
- name: Make the folder that the program writes to
  ansible.builtin.file:
    path: "{{ host_folder }}"
    state: directory
    owner: shoal
    mode: u+rwx
  when: host_folder != '' and not (ansible_check_mode and host_installed.stdout | default('') != 'installed')

- name: Look for the unit's drop-in
  ansible.builtin.stat:
    path: "{{ host_drop_in }}"
  register: host_had_drop_in

- name: Loosen the unit
  when: host_allowances | length > 0 or host_had_drop_in.stat.exists
  block:
    - name: Make the drop-in's folder
      ansible.builtin.file:
        path: "{{ host_drop_in | dirname }}"
        state: directory
        mode: "0755"

    - name: Write the drop-in
      ansible.builtin.template:
        src: unit.conf.j2
        dest: "{{ host_drop_in }}"
        mode: "0644"
