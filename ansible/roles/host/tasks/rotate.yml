---
# Both keys hold until the program has started with the new one, so this may break off anywhere.
- name: Generate a new key
  ansible.builtin.command: "shoal member rotate /etc/shoal/{{ host_program }}.key --if-older {{ host_key_age }} --output json"
  register: host_rotated
  changed_when: host_rotated is not skipped and (host_rotated.stdout | from_json).changed

- name: Restart with the new key
  shoal.fleet.program:
    name: "{{ host_program }}"

- name: Wait until the previous key is rejected
  ansible.builtin.command: "shoal member rotate /etc/shoal/{{ host_program }}.key --wait --timeout 180"
  changed_when: false
